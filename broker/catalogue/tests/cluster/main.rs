//! The catalogue's file, and the decisions about replicas and moves with brokers that do at once what the catalogue asks of them.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod file_store;
mod losses;
mod planning;
mod stopping;
mod world;
