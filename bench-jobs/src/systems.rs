//! The publishers and subscribers of each system that is measured.

pub(crate) mod felix;
#[cfg(feature = "nats")]
pub(crate) mod nats;
#[cfg(not(feature = "nats"))]
#[path = "systems/without_nats.rs"]
pub(crate) mod nats;
pub(crate) mod relay;
