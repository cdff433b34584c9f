//! The shards of a stream, and its named subscriptions with their committed offsets.
//!
//! Brokers also send these types to each other, so that any broker can respond for the whole cluster.

use serde::{Deserialize, Serialize};

/// The response of `GET /api/v1/streams/{name}/shards`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardList {
    /// Ordered by number.
    pub shards: Vec<Shard>,
}

/// Every offset jump skips at least this many offsets.
pub const SHORTEST_JUMP: u64 = 1 << 32;

/// One shard and the records that it keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Shard {
    /// Its number.
    pub shard: usize,
    /// `opening`, `open`, `full`, `failed` or `unreadable`; `waiting` if no broker reports it.
    pub state: String,
    /// Where it is. `None` from a broker without peers.
    #[serde(flatten)]
    pub placement: Option<Placement>,
    /// Why it accepts no records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The offset of its oldest record.
    pub first_offset: u64,
    /// The offset that its next record gets.
    pub next_offset: u64,
    /// The size of what it keeps.
    pub bytes: u64,
    /// What it has taken since the last change of its leader or spec. `None` if that is nothing, or if all of it is plain and the stream has no codec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published_bytes: Option<PublishedBytes>,
    /// When its oldest record was stored: RFC 3339, UTC.
    pub oldest_record: Option<String>,
    /// Offsets whose records are damaged.
    pub damaged: Vec<OffsetRange>,
    /// The offsets from `first_offset` on that jumps have skipped. They have no records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub jumps: Vec<OffsetRange>,
    /// The number of its records, if the broker has counted them. It does so for a small log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The offset below which users have deleted all its records, if they have deleted any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_below: Option<u64>,
    /// Where its oldest open transaction begins, if it has one. Readers of committed records wait there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stable_offset: Option<u64>,
    /// Where a transaction has last begun or ended, if one has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_transaction_offset: Option<u64>,
}

impl Shard {
    /// Whether its records cannot be read now. A full or failed shard can still be read.
    pub fn is_down(&self) -> bool {
        ["waiting", "opening", "unreadable"].contains(&self.state.as_str())
    }

    /// An upper limit for the number of its records: their count, or else its offsets, less those that jumps have skipped.
    pub fn max_records(&self) -> u64 {
        if let Some(records) = self.records {
            return records;
        }
        let skipped = self.jumps.iter().map(|jump| jump.to.saturating_sub(jump.from));
        skipped.fold(
            self.next_offset.saturating_sub(self.first_offset),
            u64::saturating_sub,
        )
    }
}

/// The size of published batches, headers included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedBytes {
    /// Their size without compression.
    pub plain: u64,
    /// Their size as they are stored.
    pub stored: u64,
}

/// A range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRange {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
}

/// The body of `POST /api/v1/streams/{name}/delete-records`. It needs exactly one of `before_offset`, `before_time` and `all`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct DeleteRecords {
    /// The number of one shard. `None` stands for all shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// Deletes the records below this offset. A stream with several shards needs `shard` too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_offset: Option<u64>,
    /// Deletes the records that were stored before this time: RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_time: Option<String>,
    /// Deletes all records.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// The response of `POST /api/v1/streams/{name}/delete-records`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedRecords {
    /// Ordered by number.
    pub shards: Vec<FirstOffset>,
}

/// How a deletion has moved the first offset of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FirstOffset {
    /// The number of the shard.
    pub shard: u32,
    /// Its first offset before the deletion.
    pub former_first_offset: u64,
    /// Its first offset now.
    pub first_offset: u64,
}

/// The leader and the replicas of a shard in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// The id of the broker that leads it.
    pub leader: Option<String>,
    /// The name of that broker.
    pub leader_name: Option<String>,
    /// The id of the broker that should lead it. Only for quorum streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred_leader: Option<String>,
    /// The ids of the brokers that have a replica.
    #[serde(rename = "copies")]
    pub replicas: Vec<String>,
    /// Whether it is being moved to another broker.
    #[serde(default)]
    pub moving: bool,
    /// Changes when the shard loses its records.
    #[serde(default)]
    pub incarnation: String,
}

/// The response of `GET /api/v1/streams/{name}/subscriptions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionList {
    /// Ordered by name.
    pub subscriptions: Vec<Subscription>,
}

/// A named subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subscription {
    /// Its name.
    pub name: String,
    /// The sum of the lags in all shards, in records.
    pub lag: u64,
    /// Ordered by shard number.
    pub shards: Vec<ShardOffset>,
}

/// How far a named subscription has come in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardOffset {
    /// The number of the shard.
    pub shard: usize,
    /// The offset where the subscription resumes.
    #[serde(rename = "position")]
    pub committed_offset: u64,
    /// Number of records from there to the end of the shard.
    pub lag: u64,
}
