//! The broker's HTTP servers: the admin API over TLS, and probes and metrics on a plain port.

pub(crate) mod api;
pub(crate) mod probes;
pub(crate) mod serve;
