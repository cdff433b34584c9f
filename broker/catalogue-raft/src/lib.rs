//! Keeps one document the same on all brokers of a cluster, with the Raft of raft-rs. An entry is one change, and the document is the
//! snapshot.
//!
//! Nothing here reads a clock, a file or a socket. The caller gives a [`RaftNode`] ticks and messages, and carries out its [`Output`].
//! Raft relies on disks that forget nothing; a [`RollbackDetector`] finds those that did.

mod codec;
mod log;
mod message;
mod node;
mod rollback;
mod voters;

use std::collections::BTreeMap;

pub use codec::FileError;
pub use log::Log;
pub use node::{Halt, Output, RaftNode};
pub use rollback::{RollbackDetector, SyncCounter, UntrustedDisk};

/// What a group keeps.
pub trait Document: Clone {
    /// Its bytes, for the disk and for members that are far behind.
    fn encode(&self) -> Vec<u8>;

    /// Reads what [`Self::encode`] has written.
    fn decode(bytes: &[u8]) -> Option<Self>;

    /// Makes a change, and returns false if it is not understood. A change may come twice, and must then have no effect.
    fn apply(&mut self, change: &[u8]) -> bool;

    /// The ids of those who shall have a copy, none of which is 0. The group follows this by itself.
    fn members(&self) -> BTreeMap<u64, Availability>;
}

/// Whether a member can be counted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It may be given a vote.
    Available,
    /// It has been silent for long, so another member gets its vote if there is one.
    Silent,
    /// It is about to leave, so it gives up the leadership and its vote.
    Leaving,
}
