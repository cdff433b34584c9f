//! Fakes for unit tests: an API server and the admin API of a broker.

pub(crate) mod fake_api;
pub(crate) mod fake_broker;
