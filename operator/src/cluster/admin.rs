//! What the operator reads and changes through the admin API of a cluster's brokers.

pub(super) mod admin_connection;
pub(super) mod authentication;
pub(super) mod kept_streams;
pub(super) mod limits;
pub(super) mod locations;
pub(super) mod membership;
pub(super) mod reports;
