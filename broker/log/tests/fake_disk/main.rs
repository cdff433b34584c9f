//! Tests of core and log together on a fake disk that fails, without threads. A model checks every ack, read and recovery, both
//! in the randomised runs and in the scenarios.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod ages;
mod allowance;
mod broker;
mod corruption;
mod costs;
mod damage;
mod damage_model;
mod deleted_records;
mod dice;
mod direct;
mod each_call;
mod erasure;
mod exhaustion;
mod file_system;
mod formats;
mod held;
mod invariants;
mod kept_space;
mod machine;
mod model;
mod moves;
mod old_journal;
mod old_volume;
mod plain_log;
mod real_threads;
mod removed_control;
mod repairs;
mod replays;
mod scenarios;
mod seeds;
mod settling;
mod shard;
mod shared_damage;
mod stored;
mod sync_interval;
mod truncation;
mod unfinished_records;
