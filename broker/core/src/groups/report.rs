//! What a group tells the admin API and the metrics.

use alloc::vec::Vec;

use felix_wire::{Generation, GroupKind, MemberId, Offset, ShardId, SubscriptionName};

use super::{kind::StuckKeyReport, users::Users};

/// The state of a group in one shard, for the admin API and the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The group's name.
    pub name: SubscriptionName,
    /// Its kind.
    pub kind: GroupKind,
    /// Who has used it.
    pub users: Users,
    /// Its generation.
    pub generation: Generation,
    /// The members that have joined this leader, and whose sessions have not expired.
    pub members: Vec<MemberId>,
    /// All records below this offset are acknowledged.
    pub position: Offset,
    /// No record from this offset on has been dispatched.
    pub next: Offset,
    /// The offsets that are not acknowledged, dispatched or not, without [`Self::postponed`]. It is an upper limit, because control
    /// batches take offsets too.
    pub lag: u64,
    /// The records that wait for the time to which they were postponed or scheduled.
    pub postponed: u64,
    /// The other records that were dispatched and are not acknowledged.
    pub unacknowledged: u64,
    /// How often records are tried again.
    pub retries: RetryReport,
    /// What holds an ordered group up. The default for other kinds.
    pub order: OrderReport,
}

/// The repeated deliveries of a group in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryReport {
    /// The highest attempt of the [unacknowledged](GroupReport::unacknowledged) records; 0 if there are none.
    pub highest_attempt: u32,
    /// How many records this leader has dispatched again after a nack or the loss of a member.
    pub redeliveries: u64,
}

/// What an ordered group waits for in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrderReport {
    /// What a member with key order has last reported.
    pub stuck_key: Option<StuckKeyReport>,
    /// The shard whose cut an ordered group has to reach before this added one dispatches.
    pub awaited_ancestor: Option<ShardId>,
}
