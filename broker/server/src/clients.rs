//! Serves clients: their connections, and one task for each QUIC stream on which they publish or subscribe.

mod commit;
pub(crate) mod connection;
pub(crate) mod connections;
mod control;
pub(crate) mod forward;
pub(crate) mod frames;
mod member;
pub(crate) mod open;
pub(crate) mod publish;
pub(crate) mod refusal;
mod route;
mod route_updates;
mod slices;
pub(crate) mod subscribe;
