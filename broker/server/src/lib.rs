//! The Felix broker: it opens the ports, puts the front ends on top of the service, and serves the admin API.
//!
//! [`Server::start`] runs a broker with [`settings::Settings`], as the binary `felix-broker` does; [`embedded`] runs one
//! inside another program.

mod admin;
mod app;

pub use app::{
    embedded::{EmbeddedBroker, EmbeddedConfig, EmbeddedError, FullStreamSpec, StreamSpec, embedded},
    server::{Addresses, Server},
};
pub use felix_access::{Authentication, Issuer, Kubernetes, Mode as AuthenticationMode, Right, Rule, User};
#[cfg(feature = "fuzzer")]
#[doc(hidden)]
pub use felix_broker_service::wiring::FUZZ_TARGETS;
#[doc(hidden)]
pub use felix_broker_service::wiring::tune_allocator;
pub use felix_broker_service::{
    settings,
    streams::CatalogueError,
    wiring::{
        DataDirError, StartError, TlsError, TokenError, check, lanes::LaneThreads, logging, mark_restored,
        reference, transport::ConfigError, udp::BindError,
    },
};
pub use felix_catalogue::{
    Compaction, Compression, OverloadPolicy, Partitioner, RetentionSpec, SlowSubscriberPolicy,
    SlowSubscriberSpec, StreamClass,
};
