//! Authentication and authorization of clients. `felix-access` makes the decisions. This folder applies them to connections, and fetches
//! the keys of identity providers.

pub(crate) mod admin_token;
pub(crate) mod audit;
mod identities;
pub(crate) mod link;
pub(crate) mod losses;
pub(crate) mod metrics;
mod own_machine;
mod passwords;
pub(crate) mod policy;
pub(crate) mod providers;
pub(crate) mod report;
pub(crate) mod session;
pub(crate) mod sessions;
pub(crate) mod unauthenticated;
