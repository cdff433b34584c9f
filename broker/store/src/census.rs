//! What the copies of quorum shards say about themselves, and what follows from that.

use serde::{Deserialize, Serialize};

/// What one copy of a quorum shard says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// Its id in the shard's group.
    pub id: u64,
    /// The [`crate::Copies::changed`] that it follows.
    pub changed: u64,
    /// Whether it has lost something, and waits for a new id.
    pub is_lost: bool,
    /// The offset at which its log ends.
    pub next_offset: u64,
    /// Its group, if it leads and serves.
    pub lead: Option<Lead>,
}

/// A group as its leader sees it. The lists hold ids, and only changes of members that are committed count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lead {
    /// The voters.
    pub voters: Vec<u64>,
    /// During a joint change, the former voters.
    pub outgoing: Vec<u64>,
    /// The members that do not vote.
    pub learners: Vec<u64>,
    /// The members that are alive, can write and have caught up, the leader included.
    pub caught_up: Vec<u64>,
    /// Whether the members are the wanted copies, and all of them have noted that.
    pub is_settled: bool,
    /// How many records the slowest member lacks.
    pub lag_records: u64,
}
