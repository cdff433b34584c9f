//! A broker without its front ends.

pub(crate) mod check;
pub(crate) mod cluster_tasks;
pub(crate) mod direct_segments;
#[cfg(any(test, feature = "fuzzer"))]
pub(crate) mod fuzz;
pub(crate) mod metrics;
pub(crate) mod peer_listener;
#[cfg(any(test, feature = "fuzzer"))]
pub(crate) mod peer_messages;
pub(crate) mod prepare;
pub(crate) mod readiness;
pub mod reference;
pub(crate) mod start_error;
