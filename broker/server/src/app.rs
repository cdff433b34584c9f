//! Puts a broker together from the other folders, runs it and stops it. Only this folder knows all parts.

pub(crate) mod allocator;
pub(crate) mod broker;
pub(crate) mod client_listener;
pub(crate) mod client_port;
pub(crate) mod embedded;
mod handshake_queue;
mod kafka_listener;
pub(crate) mod maintenance;
mod open_access;
pub(crate) mod server;
mod tcp_listener;
