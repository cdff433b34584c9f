//! The Felix broker: sockets, tasks, admin API, metrics, shutdown.
//!
//! [`Server::start`] runs a broker with [`settings::Settings`], as the binary `felix-broker` does; [`embedded`] runs one
//! inside another program.

mod admin;
mod app;
mod auth;
mod base;
mod clients;
mod cluster;
mod compaction;
mod context;
mod kafka;
mod net;
mod node;
mod peers;
mod service;
mod shards;
mod subscriptions;

#[doc(hidden)]
pub use app::allocator::tune_allocator;
pub use app::{
    embedded::{EmbeddedBroker, EmbeddedConfig, EmbeddedError, FullStreamSpec, StreamSpec, embedded},
    server::{Addresses, Server},
};
pub use auth::admin_token::TokenError;
pub use base::{
    data_dir::{DataDirError, offset_jumps::mark_restored},
    logging, settings,
    tls::TlsError,
};
pub use felix_access::{Authentication, Issuer, Kubernetes, Mode as AuthenticationMode, Right, Rule, User};
pub use felix_catalogue::{
    Compaction, Compression, OverloadPolicy, Partitioner, RetentionSpec, SlowSubscriberPolicy,
    SlowSubscriberSpec, StreamClass,
};
pub use net::{lanes::LaneThreads, transport::ConfigError, udp::BindError};
#[cfg(any(test, feature = "fuzzer"))]
#[doc(hidden)]
pub use node::fuzz::FUZZ_TARGETS;
pub use node::{check::check, reference, start_error::StartError};
pub use shards::catalogue::CatalogueError;
