//! Serving clients: their connections, and a task for each stream on which they publish or subscribe.

mod commit;
pub(crate) mod connection;
pub(crate) mod connections;
pub(crate) mod context;
mod control;
pub(crate) mod door;
pub(crate) mod forward;
pub(crate) mod frames;
pub(crate) mod patience;
pub(crate) mod publish;
pub(crate) mod refusal;
mod routes;
pub(crate) mod subscribe;
pub(crate) mod turns;
