//! A deterministic simulation: the server's replica drivers and real logs, on disks and links that fail, without threads. A model
//! checks every vote, acknowledgement and read.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod broker;
/// The real client's decisions about retries. They are pure code, but no part of the client's interface.
#[path = "../../../client/src"]
#[allow(
    dead_code,
    unused_imports,
    unreachable_pub,
    reason = "the rest of the client is not here"
)]
mod client {
    pub(crate) mod ack;
    pub(crate) mod error;
    pub(crate) mod lock;
    pub(crate) mod outbox;
    pub(crate) mod record;
}
mod clients;
mod cluster;
mod compaction;
mod conditions;
#[path = "../../../log/tests/fake_disk/corruption.rs"]
#[allow(dead_code, reason = "the tests of the log use the rest")]
mod corruption;
mod deletions;
#[path = "../../../log/tests/fake_disk/dice.rs"]
mod dice;
mod divergence;
mod exhaustion;
#[path = "../../../log/tests/fake_disk/file_system.rs"]
mod file_system;
mod files;
/// The corpus is replayed here, because the targets need the same crates and the same fake disk.
#[path = "../../../fuzz/storage.rs"]
mod fuzz;
mod groups;
mod growth;
mod ids;
mod inheritance;
#[path = "../../../core/tests/groups/model/keys.rs"]
mod key_model;
mod late_followers;
#[path = "../../../log/tests/fake_disk/machine.rs"]
#[allow(dead_code, reason = "the tests of the log use the rest")]
mod machine;
mod model;
mod network;
mod producer;
mod replica;
mod restores;
mod reverted_moves;
mod scenarios;
mod seeds;
mod truncations;

// The client's files name each other from the root of their crate.
use client::{ack, error, lock, record};
