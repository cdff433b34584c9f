//! The servers that are started for a measurement, as child processes.

pub(crate) mod cluster;
pub(crate) mod felix;
pub(crate) mod nats;
pub(crate) mod process;
