//! Lets in known clients only. `felix-access` decides; this applies its decisions to connections, and fetches the keys of identity
//! providers.

pub(crate) mod audit;
pub(crate) mod metrics;
pub(crate) mod policy;
pub(crate) mod providers;
pub(crate) mod report;
pub(crate) mod session;
pub(crate) mod sessions;
pub(crate) mod unauthenticated;
