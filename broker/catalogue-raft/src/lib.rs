//! Replicates one document (the catalogue) to all brokers of a cluster, with raft-rs. A log entry is one change of the document,
//! and the document itself is the Raft snapshot.
//!
//! Nothing here reads a clock, a file or a socket. The caller gives a [`RaftNode`] ticks and messages, and carries out its
//! [`Output`]. Raft assumes that disks never lose synced data; a [`RollbackDetector`] finds disks that did.

mod codec;
mod log;
mod message;
mod node;
mod rollback;
mod voters;

use std::collections::BTreeMap;

use felix_catalogue::FailureDomains;

pub use codec::FileError;
pub use log::Log;
pub use node::{Halt, Output, RaftNode};
pub use rollback::{RollbackDetector, SyncCounter, UntrustedDisk};

/// The state machine that the Raft group replicates.
pub trait Document: Clone {
    /// Serialises the document, for the disk and as a Raft snapshot for members that are far behind.
    fn encode(&self) -> Vec<u8>;

    /// Reads what [`Self::encode`] has written.
    fn decode(bytes: &[u8]) -> Option<Self>;

    /// Applies a change, and returns false if its format is unknown. A change may arrive twice, and must have no effect the
    /// second time.
    fn apply(&mut self, change: &[u8]) -> bool;

    /// The node ids of the desired members, none of which is 0. The leader changes the group's membership to match.
    fn members(&self) -> BTreeMap<u64, Availability>;

    /// The zones and nodes of the members, over which the leader spreads the votes.
    fn failure_domains(&self) -> FailureDomains {
        FailureDomains::default()
    }
}

/// Whether a member is fit to be a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// The member may be made a voter.
    Available,
    /// The member has been unreachable for a long time, so another one replaces it as a voter if possible.
    Silent,
    /// The member is about to leave, so it gives up the leadership and its vote.
    Leaving,
}
