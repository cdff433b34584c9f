//! Replicas and real logs on disks and links that fail, without threads. A model checks every vote, acknowledgement and read.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod broker;
mod clients;
mod cluster;
mod copy;
#[path = "../../../log/tests/fake_disk/dice.rs"]
mod dice;
#[path = "../../../log/tests/fake_disk/file_system.rs"]
mod file_system;
#[path = "../../../log/tests/fake_disk/machine.rs"]
mod machine;
mod model;
mod network;
mod scenarios;
mod seeds;
