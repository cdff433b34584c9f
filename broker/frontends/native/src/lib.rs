//! Serves Felix's clients: their connections, and one task for each QUIC stream on which they publish or subscribe.

mod commit;
mod configure_group;
mod connection;
mod connections;
mod control;
mod forward;
mod frames;
mod get;
mod member;
mod open;
mod publish;
mod refusal;
mod route;
mod route_updates;
mod slices;
mod subscribe;

pub use connection::serve;
pub use connections::{ConnectionPermits, ConnectionState, Connections, MissingResource, POLLS_PER_ROUND};
