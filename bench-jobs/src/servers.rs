//! The servers that are started for a measurement, and how clients reach them.

pub(crate) mod access;
pub(crate) mod broker;
pub(crate) mod brokers;
pub(crate) mod cluster;
pub(crate) mod felix;
pub(crate) mod filling;
pub(crate) mod given;
pub(crate) mod nats;
pub(crate) mod process;
