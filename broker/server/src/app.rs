//! Puts a broker together from the other folders, runs it and stops it. Only this folder knows all parts.

pub(crate) mod broker;
pub(crate) mod client_listener;
pub(crate) mod client_port;
mod connection_tasks;
pub(crate) mod embedded;
mod front_ends;
mod handshake_queue;
mod kafka_listener;
mod open_access;
pub(crate) mod server;
mod tasks;
mod tcp_listener;
