//! The body of the API's error responses, and the errors of the client.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The body of every response with an error status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ErrorBody {
    /// For programs, such as `OwnedByAnother`.
    pub code: String,
    /// For people: the cause and the remedy.
    pub message: String,
    /// `retry`, `do-not-retry`, or `unknown` if the request may have taken effect.
    pub retry: String,
    /// The field that is wrong, if the code is `Invalid` or `Immutable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// The owner of the stream, if the code is `OwnedByAnother`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The current version of the catalogue, if the code is `VersionConflict`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub catalogue_version: Option<u64>,
}

/// A field of [`Config`](crate::Config), so that a program can name its own flag for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// `address`.
    Address,
    /// `server_name`.
    ServerName,
    /// `ca_pem`.
    CaPem,
    /// `token`.
    Token,
}

impl Setting {
    const fn requirement(self) -> &'static str {
        match self {
            Self::Address => "the address must be HOST:PORT",
            Self::ServerName => "the server name must be a DNS name or an IP address",
            Self::CaPem => "the CA bundle must hold a certificate in PEM",
            Self::Token => "the admin token must be one line of text",
        }
    }
}

/// Why a request failed. `host` is the server name of the broker. If the connection failed, `host` also includes the address.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages show what the fields are")]
pub enum Error {
    /// The client's configuration is invalid.
    #[error("admin API of {host}: {}", .setting.requirement())]
    Config { host: String, setting: Setting },
    /// The request cannot be encoded, and was not sent.
    #[error("admin API of {host}: the request cannot be encoded: {message}")]
    BadRequest { host: String, message: String },
    /// The TLS handshake failed, and the request was not sent.
    #[error("admin API of {host}: the TLS handshake failed: {message}; check the CA and the server name")]
    Tls { host: String, message: String },
    /// There was no connection, or it broke. The request may have taken effect.
    #[error("admin API of {host}: {message}; check that the broker runs")]
    Unreachable { host: String, message: String },
    /// The connection or the response took too long. The request may have taken effect.
    #[error(
        "admin API of {host}: no answer within {timeout:?}; check that the network lets requests through"
    )]
    Timeout { host: String, timeout: Duration },
    /// The response is too large, or is not the expected JSON. The request may have taken effect.
    #[error("admin API of {host}: the answer cannot be read: {message}; check that this is the admin port")]
    BadResponse { host: String, message: String },
    /// The broker responded with an error status.
    #[error("admin API of {host} answered {status}: {}", .body.message)]
    Rejected {
        host: String,
        status: u16,
        body: Box<ErrorBody>,
    },
}

impl Error {
    /// The broker's error code, such as `NotFound`. It is `NoSuchPath` for a route that the broker lacks.
    pub fn code(&self) -> Option<&str> {
        let Self::Rejected { body, .. } = self else {
            return None;
        };
        Some(&body.code)
    }

    /// Whether the status was 404: the object or the route does not exist, or the route needs a cluster and the broker has no peers.
    pub const fn is_not_found(&self) -> bool {
        matches!(self, Self::Rejected { status: 404, .. })
    }

    /// Whether the broker has the route, but not the stream, group or other object that the request names.
    pub fn is_missing(&self) -> bool {
        self.code() == Some("NotFound")
    }

    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Config { .. } | Self::BadRequest { .. } | Self::Tls { .. } => false,
            Self::Unreachable { .. } | Self::Timeout { .. } | Self::BadResponse { .. } => true,
            Self::Rejected { body, .. } => matches!(body.retry.as_str(), "retry" | "unknown"),
        }
    }
}
