//! Core and log on a disk that fails, without threads. A model checks every answer, read and recovery, both in the runs that a seed
//! chooses and in the scenarios.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod ages;
mod broker;
mod damage;
mod dice;
mod exhaustion;
mod file_system;
mod harm;
mod machine;
mod model;
mod moves;
mod repairs;
mod scenarios;
mod seeds;
mod shard;
