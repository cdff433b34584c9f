//! What is served over HTTP: the admin API, and probes and metrics on a port of their own.

pub(crate) mod api;
pub(crate) mod context;
pub(crate) mod metrics;
pub(crate) mod probes;
pub(crate) mod readiness;
pub(crate) mod serve;
