//! The consumer groups of a stream, and the requests that reset and redrive one.
//!
//! Brokers also send these types to each other, so that any broker can respond for the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::StopReason;

/// The prefix before the id of a group of Kafka's clients. No other group can have such a name.
pub const KAFKA_GROUP_PREFIX: &str = "kafka:";

/// Maximum number of offsets in a [`RedriveGroup`].
pub const MAX_REDRIVEN_OFFSETS: usize = 2000;

/// The response of `GET /api/v1/streams/{name}/groups`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupList {
    /// Ordered by name.
    pub groups: Vec<Group>,
    /// Empty without teams.
    #[serde(default, skip_serializing_if = "GroupNames::is_empty")]
    pub group_names: GroupNames,
}

/// Which namespaces use the names of a stream's groups and named subscriptions. It lacks the names that a team has by its prefix or
/// by its stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupNames {
    /// By name. A group of Kafka's clients is written `kafka:ID`.
    pub names: BTreeMap<String, NameUsers>,
    /// The namespaces that may be the first user of an old name. `None` stands for all that may subscribe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_readers: Option<BTreeSet<String>>,
}

impl GroupNames {
    /// Whether it restricts nobody.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.earlier_readers.is_none()
    }

    /// Adds what only the `earlier` records have.
    pub fn add_missing(&mut self, earlier: &Self) {
        for (name, users) in &earlier.names {
            self.names.entry(name.clone()).or_insert_with(|| users.clone());
        }
        if self.earlier_readers.is_none() {
            self.earlier_readers.clone_from(&earlier.earlier_readers);
        }
    }
}

/// The users of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NameUsers {
    /// `(users)` stands for clients that are no service accounts.
    pub namespaces: BTreeSet<String>,
    /// The name was in use before it was recorded, so it may have further users.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_old: bool,
    /// Its named subscription was deleted once.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_deleted: bool,
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// How its members share the records.
    pub kind: GroupKind,
    /// The ids of its members.
    pub members: BTreeSet<String>,
    /// The sum of the lags in all shards, in records.
    pub lag: u64,
    /// The sum of the unacknowledged records in all shards.
    pub unacknowledged: u64,
    /// The highest attempt of these records; 0 if there are none.
    pub highest_attempt: u32,
    /// The sum of the postponed records in all shards.
    pub postponed: u64,
    /// Ordered by shard number.
    pub shards: Vec<GroupShard>,
    /// At most one for each shard, ordered by shard number.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stuck_keys: Vec<StuckKey>,
    /// The namespace that has a group of Kafka's clients. Only brokers send this to each other, and the admin API has it in
    /// [`GroupList::group_names`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The kinds of clients that have used a shared group.
    #[serde(skip_serializing_if = "GroupUsers::is_felix")]
    pub users: GroupUsers,
    /// The settings that Kafka's clients have given the share group of this name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub share_settings: BTreeMap<String, String>,
    /// What holds for a shared or an ordered group. Brokers leave it out among themselves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<crate::GroupSettings>,
}

/// The kinds of clients that have ever joined a shared group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupUsers {
    /// Only members of Felix's clients.
    #[default]
    Felix,
    /// Only Kafka's share consumers. The group gives records up by Kafka's default.
    ShareConsumers,
    /// Both kinds, or one that a newer broker has.
    #[serde(other)]
    Both,
}

impl GroupUsers {
    /// Whether no share consumer has joined.
    pub const fn is_felix(&self) -> bool {
        matches!(self, Self::Felix)
    }
}

/// How the members of a group share its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupKind {
    /// Any member may get any record.
    Shared,
    /// Each shard is assigned to one member at a time.
    Ordered,
    /// The members reply to requests.
    Responders,
    /// A group of Kafka's clients. Its name begins with [`KAFKA_GROUP_PREFIX`].
    Kafka,
    /// A kind of a newer broker.
    #[default]
    #[serde(other)]
    Unknown,
}

/// How far a group has come in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupShard {
    /// The number of the shard.
    pub shard: usize,
    /// The offset below which all records are acknowledged.
    pub position: u64,
    /// Number of records that the group has yet to acknowledge, whether they were delivered or not. It is an upper limit.
    pub lag: u64,
    /// Number of records that were delivered and are not acknowledged.
    pub unacknowledged: u64,
    /// Number of records that wait for the time to which they were postponed. The two numbers above leave them out.
    pub postponed: u64,
    /// Number of redeliveries since the shard got its leader.
    pub redeliveries: u64,
    /// Set while an ordered group gets nothing of this added shard, because it has to finish the earlier records of that one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for_shard: Option<u32>,
    /// Set while the group has lag in this shard, and gets nowhere.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<StopReason>,
}

/// The key behind which the most records of an ordered group wait in a shard. Members with `keys_at_once` report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StuckKey {
    /// The number of the shard.
    pub shard: usize,
    /// The first 128 bytes of the key. It is empty for records without a key.
    pub key_base64: String,
    /// The key's first record, which has failed, is slow, or is not due yet.
    pub offset: u64,
    /// Number of the key's records that the member holds.
    pub records: u32,
    /// The records of stuck keys have reached their limit, so the other keys of the shard wait too.
    pub holds_up_shard: bool,
}

/// The body of `POST /api/v1/streams/{name}/groups/{group}/reset`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ResetGroup {
    /// `earliest`, `latest`, or a time in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// In place of `to`, the offset of the next record by the number of its shard. The group stays where it is in the other shards.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub offsets: BTreeMap<u32, u64>,
}

/// The body of `POST /api/v1/streams/{name}/groups/{group}/redrive`. A dead letter's header has these values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RedriveGroup {
    /// The number of the shard.
    pub shard: u32,
    /// The shard's incarnation to which the offsets belong.
    pub incarnation: String,
    /// The records that the group is to get again.
    pub offsets: Vec<u64>,
}

/// The response to a [`RedriveGroup`]. The group has taken all offsets that it does not list, and has stored that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redriven {
    /// The shard does not have these records any more.
    pub gone: Vec<u64>,
    /// The group may take these later: a member holds them, the group has not come to them, or too many records wait.
    pub busy: Vec<u64>,
}
