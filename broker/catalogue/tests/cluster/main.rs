//! Tests of the catalogue's file, and of its decisions about replicas and moves. The simulated brokers do at once what the
//! catalogue asks of them.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod coordinator;
mod file_store;
mod losses;
mod nodes;
mod planning;
mod stand_ins;
mod stopping;
mod teams;
mod world;
mod zones;
