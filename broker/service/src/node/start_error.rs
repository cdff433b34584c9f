//! The public error of a broker's start, into which the errors of all parts are converted.

use std::io;

use crate::{
    auth::admin_token::TokenError,
    base::{data_dir::DataDirError, tls::TlsError},
    cluster::disk::DiskError,
    net::{transport::ConfigError, udp::BindError},
    peers::{port::PortError, tls::PeerTlsError},
    shards::catalogue::CatalogueError,
};

/// Why a broker did not start. Each message names the setting or the file.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The catalogue cannot be read.
    #[error(transparent)]
    Store(#[from] felix_catalogue::OpenError),
    /// The catalogue cannot be written.
    #[error(transparent)]
    Catalogue(#[from] CatalogueError),
    /// The certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// TLS cannot be configured.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The admin token cannot be used.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A port cannot be used.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// A file or a setting of a broker with peers cannot be used.
    #[error("{0}")]
    Cluster(String),
    /// Another call to the operating system has failed.
    #[error("starting the endpoint: {0}")]
    Io(#[from] io::Error),
}

impl From<DiskError> for StartError {
    fn from(error: DiskError) -> Self {
        match error {
            DiskError::Store(error) => Self::Store(error),
            DiskError::Unusable(reason) => Self::Cluster(reason),
            DiskError::Io(error) => Self::Io(error),
        }
    }
}

impl From<PortError> for StartError {
    fn from(error: PortError) -> Self {
        match error {
            PortError::Bind(error) => Self::Bind(error),
            PortError::Config(error) => Self::Config(error),
            PortError::Io(error) => Self::Io(error),
        }
    }
}

impl From<PeerTlsError> for StartError {
    fn from(error: PeerTlsError) -> Self {
        Self::Cluster(error.0)
    }
}
