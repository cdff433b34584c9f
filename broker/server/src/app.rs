//! Puts a broker together from the other folders, runs it and stops it. Only this folder knows all parts.

pub(crate) mod allocator;
pub(crate) mod broker;
pub(crate) mod check;
pub(crate) mod client_listener;
pub(crate) mod client_port;
pub(crate) mod cluster_tasks;
mod direct_segments;
pub(crate) mod embedded;
#[cfg(any(test, feature = "fuzzer"))]
pub(crate) mod fuzz;
mod handshake_queue;
mod kafka_listener;
pub(crate) mod maintenance;
mod open_access;
pub(crate) mod peer_listener;
#[cfg(any(test, feature = "fuzzer"))]
pub(crate) mod peer_messages;
mod prepare;
pub mod reference;
pub(crate) mod server;
pub(crate) mod start_error;
mod tcp_listener;
