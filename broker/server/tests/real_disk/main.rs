//! Broker processes on ext4 or XFS file systems of their own, which lose power and fill up. Needs root, to mount them and to cut links.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a failed expectation is how a test fails"
)]

mod admin;
mod bulk;
mod compaction;
mod crashes;
mod damage;
mod deletion;
mod files;
mod full;
mod image;
mod interleaved;
mod machines;
mod network;
mod other_machines;
mod pinned;
mod quorum;
#[path = "../support/mod.rs"]
mod support;
mod sync_interval;
mod teams;
#[path = "../several_brokers/test_cluster.rs"]
#[allow(dead_code, reason = "only a part of it is used")]
mod test_cluster;
