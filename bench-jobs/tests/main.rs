//! The tests of the program `felix-bench`.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

#[cfg(feature = "experiments")]
mod builds_are_compared;
mod cases_are_measured;
mod durable_streams_are_measured;
#[cfg(feature = "experiments")]
mod experiments_run;
mod harmful_runs_are_refused;
mod intended_send_times;
mod keys_and_shards_are_measured;
mod patterns_are_measured;
mod pods_measure_together;
mod released;
mod support;
mod sweeps_are_measured;
mod trials_are_resumed;
mod wide_rows_end_soon;
