//! The Felix broker: sockets, tasks, admin API, metrics, shutdown.
//!
//! [`Server::start`] runs a broker with [`settings::Settings`], as the binary `felix-broker` does; [`embedded`] runs one
//! inside another program.

mod access;
mod clients;
mod cluster;
mod http;
mod port;
mod process;
mod shards;

#[cfg(any(test, feature = "fuzzer"))]
#[doc(hidden)]
pub use cluster::fuzz::FUZZ_TARGETS;
pub use felix_access::{Authentication, Issuer, Kubernetes, Mode as AuthenticationMode, Right, Rule};
pub use felix_catalogue::{
    OverloadPolicy, RetentionSpec, SlowSubscriberPolicy, SlowSubscriberSpec, StreamClass,
};
pub use http::admin::TokenError;
pub use port::{lanes::LaneThreads, transport::ConfigError, udp::BindError};
pub use process::{
    check::check,
    data_dir::{DataDirError, restores::mark_restored},
    embedded::{EmbeddedBroker, EmbeddedConfig, EmbeddedError, FullStreamSpec, StreamSpec, embedded},
    logging, reference,
    server::{Addresses, Server, StartError},
    settings,
    tls::TlsError,
};
pub use shards::catalogue::CatalogueError;
#[cfg(feature = "late-log")]
#[doc(hidden)]
pub use shards::log::late::LateLog;
