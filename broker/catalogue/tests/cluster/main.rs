//! The decisions about copies and moves, with brokers that do at once what the catalogue asks of them.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod losses;
mod planning;
mod stopping;
mod world;
