//! The tests of the operator that read files outside its crate.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod dashboards_ask_for_real_metrics;
mod released;
