//! The tests of the resource definitions.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod benchmark_rules;
mod defaults;
mod generated_files;
mod lists_without_defaults;
mod released;
mod rules;
mod schema_is_bounded;
