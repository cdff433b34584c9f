//! The connections to other brokers: their protocol, which peers are alive, and which of them leads which quorum shard.

pub(crate) mod group_response;
pub(crate) mod join_error;
pub(crate) mod leaders;
pub(crate) mod links;
pub(crate) mod liveness;
pub(crate) mod port;
pub(crate) mod protocol;
pub(crate) mod rejection;
pub(crate) mod replication;
pub mod requests;
pub(crate) mod tls;
