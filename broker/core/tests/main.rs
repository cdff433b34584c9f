//! The tests of a shard through its public interface.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod a_producer_stores_each_record_once;
mod a_shard_agrees_with_its_model;
mod a_shard_goes_on_where_its_log_ends;
mod a_slow_subscription_loses_what_its_policy_says;
mod answers_wait_for_the_log;
mod memory_is_given_back;
mod names_outlive_crashes;
mod no_record_is_allocated_for;
mod support;
mod times_never_go_back;
