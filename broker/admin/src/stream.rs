//! Streams: their specs, the request that creates or changes one, and the responses that show them.
//!
//! The responses are generic over the spec. The broker puts in the catalogue's own type, and clients read a [`StreamSpec`].

use std::collections::BTreeMap;

use felix_fields::{MAX_AGE_SECONDS, history_warning};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Resources, Rule, Storage, StoredGroup};

/// The revision of a stream that does not exist. See [`Client::put_stream_at`](crate::Client::put_stream_at).
pub const NO_REVISION: &str = "none";

/// The owner of the streams that Kafka's clients create.
pub const KAFKA_OWNER: &str = "kafka";

/// The response of `GET /api/v1/streams`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamList<Spec: Default = StreamSpec> {
    /// The version of the catalogue that the list was read from.
    #[serde(default)]
    pub catalogue_version: u64,
    /// All streams, ordered by name.
    pub streams: Vec<Stream<Spec>>,
    /// The names of the streams that are being restored. They are not among `streams` yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restoring: Vec<String>,
}

/// The response of `GET` and `PUT /api/v1/streams/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamResponse<Spec: Default = StreamSpec> {
    /// The version of the catalogue that the stream was read from.
    pub catalogue_version: u64,
    /// The stream.
    pub stream: Stream<Spec>,
}

/// The response of `DELETE /api/v1/streams/{name}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CatalogueVersion {
    /// The version of the catalogue after the change.
    pub catalogue_version: u64,
}

/// A stream as the brokers have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Stream<Spec: Default = StreamSpec> {
    /// The name that clients use.
    pub name: String,
    /// Tells this stream from earlier ones of the same name.
    pub incarnation: String,
    /// Who may change or delete it. `None` once it was released.
    pub owner: Option<String>,
    /// Its configuration.
    pub spec: Spec,
    /// The cluster's default at the stream's creation, while it applies in place of `spec.retention.bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_retention_bytes: Option<u64>,
    /// The size that applies in place of `spec.maxBytes`, if a team's stream has no limit of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_max_bytes: Option<u64>,
    /// What it takes of its team's budget. `None` without a team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub charge: Option<Resources>,
    /// The settings that Kafka's clients have given it. Release 0.5.0 has stored only those for which `spec` has no field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub topic_settings: BTreeMap<String, String>,
    /// The replication factor that Kafka's clients have asked for, if it has more replicas than that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_replicas: Option<u8>,
    /// RFC 3339, UTC.
    pub created_at: String,
    /// The health of its logs, as lists of shard numbers. `None` for a memory stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage<Vec<usize>>>,
    /// The shards that have no leader, or whose broker is down.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_shards: Vec<usize>,
    /// How often one of its shards has continued without records that were lost with volumes. `None` if never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub losses: Option<u64>,
    /// When it was restored from a backup: RFC 3339, UTC. A restore that the brokers have not recorded counts in `losses` instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_at: Option<String>,
    /// Each rise of its number of shards, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub growths: Vec<Growth>,
    /// The settings that it stores for its groups, by their names.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, StoredGroup>,
    /// Sentences for people about settings that are probably not what they want.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One rise of a stream's number of shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Growth {
    /// The number of shards before.
    pub from: u32,
    /// The number of shards after.
    pub to: u32,
    /// When it began, in milliseconds since 1970.
    pub at_ms: u64,
    /// For each former shard, the offset below which the records of its moved keys lie; `None` until its leader has reported that.
    /// The list is empty if the growth does not keep the order of keys.
    pub cuts: Vec<Option<u64>>,
    /// Whether the added shards inherit the ids of their parents.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_ids: bool,
}

impl<Spec: Default> Stream<Spec> {
    /// Whether some added shards take no records yet, because a cut is missing.
    pub fn is_growing(&self) -> bool {
        self.growths.iter().any(|growth| growth.cuts.contains(&None))
    }
}

impl Stream {
    /// The maximum size of each shard that applies. `None` if there is no limit.
    pub fn retention_bytes(&self) -> Option<u64> {
        self.spec.retention.bytes.or(self.default_retention_bytes)
    }

    /// The size at which each shard refuses records. `None` if there is none.
    pub fn max_bytes(&self) -> Option<u64> {
        self.spec.max_bytes.or(self.default_max_bytes)
    }
}

/// The body of `PUT /api/v1/streams/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PutStream<Spec = StreamSpec> {
    /// The caller's name. It becomes the owner of a new or released stream.
    pub owner: String,
    /// If set, the request fails with `VersionConflict` unless the catalogue is at this version.
    pub catalogue_version: Option<u64>,
    /// The whole spec. What it leaves out is reset to the default, unless that could cost records; see [`StreamSpec::replacing`].
    pub spec: Spec,
}

/// The query of `PUT /api/v1/streams/{name}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutOptions<'a> {
    /// See [`Client::put_stream_at`](crate::Client::put_stream_at).
    pub revision: Option<&'a str>,
    /// Lets a memory stream grow, which discards its records.
    pub discard_records: bool,
}

/// The configuration of a stream. In a request, `None` selects the broker's default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StreamSpec {
    /// What an ack means. Cannot change.
    pub class: StreamClass,
    /// If set, a durable stream acknowledges and delivers records before their sync, which follows within this time. Cannot change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_interval_seconds: Option<u64>,
    /// Number of shards. It can only rise.
    pub shards: u32,
    /// How keys are placed. Cannot change.
    #[serde(skip_serializing_if = "is_default")]
    pub partitioner: Partitioner,
    /// Bytes of recent batches that each shard keeps in memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ring_bytes: Option<u64>,
    /// What happens to publishers when the broker's memory budget is used up, or when they reach the rate limit.
    #[serde(skip_serializing_if = "is_default")]
    pub overload: Overload,
    /// The default for subscriptions that do not keep up.
    pub slow_subscriber: SlowSubscriber,
    /// What a durable or quorum stream keeps.
    #[serde(skip_serializing_if = "is_default")]
    pub retention: Retention,
    /// Set for a compacted stream. Whether it is set cannot change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compaction>,
    /// Who may use the stream. Only a broker that checks tokens accepts the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Vec<Rule>>,
    /// The rate limit of each shard; no limit unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish_bytes_per_second: Option<u64>,
    /// How many ids of records each shard remembers; none unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deduplication_window: Option<u32>,
    /// The codec with which publishers compress their batches.
    #[serde(skip_serializing_if = "is_default")]
    pub compression: Compression,
    /// The size of a shard's log at which it refuses records. It deletes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// The team whose budget the stream is charged to. Cannot change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
}

impl Default for StreamSpec {
    fn default() -> Self {
        Self {
            class: StreamClass::default(),
            sync_interval_seconds: None,
            shards: 1,
            partitioner: Partitioner::default(),
            ring_bytes: None,
            overload: Overload::default(),
            slow_subscriber: SlowSubscriber::default(),
            retention: Retention::default(),
            compaction: None,
            access: None,
            publish_bytes_per_second: None,
            deduplication_window: None,
            max_bytes: None,
            team: None,
            compression: Compression::default(),
        }
    }
}

impl StreamSpec {
    /// This spec as a request needs it for a stream that has the spec `held`. A stream keeps its codec unless the request says `none`.
    /// Likewise, only null removes `maxBytes`, `deduplicationWindow` and the rules of a team's stream.
    #[must_use]
    pub fn replacing(&self, held: &Self) -> Value {
        let mut spec = json!(self);
        if held.compression != Compression::None {
            spec["compression"] = json!(self.compression);
        }
        if held.max_bytes.is_some() {
            spec["maxBytes"] = json!(self.max_bytes);
        }
        if held.deduplication_window.is_some() {
            spec["deduplicationWindow"] = json!(self.deduplication_window);
        }
        if held.team.is_some() {
            spec["access"] = json!(self.access);
        }
        spec
    }

    /// What the stream's owner should be told about this spec.
    pub fn warning(&self) -> Option<&'static str> {
        self.compaction?;
        history_warning(self.retention.age_seconds, self.retention.bytes)
    }

    /// The deletion retention that keeps a topic's `delete.retention.ms` if its full history gets this age. That setting is the difference
    /// of the two. `None` keeps tombstones for ever.
    #[must_use]
    pub fn deletion_retention_after(&self, age_seconds: u64) -> Option<u64> {
        let seconds = self.compaction?.expiry_seconds()?;
        let moved = seconds
            .saturating_sub(self.retention_age())
            .saturating_add(age_seconds);
        (moved < MAX_AGE_SECONDS).then_some(moved)
    }

    /// This spec with the defaults of its ages written out. [`MAX_AGE_SECONDS`] stands for no limit.
    #[must_use]
    pub fn with_ages_in_force(&self) -> Self {
        let mut spec = self.clone();
        spec.retention.age_seconds = Some(self.retention_age());
        if let Some(compaction) = &mut spec.compaction {
            compaction
                .deletion_retention_seconds
                .get_or_insert(MAX_AGE_SECONDS);
        }
        spec
    }

    /// For how many seconds a durable or quorum stream keeps all its records.
    pub fn retention_age(&self) -> u64 {
        let default = if self.compaction.is_some() {
            3600
        } else {
            7 * 86_400
        };
        self.retention.age_seconds.unwrap_or(default)
    }

    /// Whether the stream keeps records beyond that age while a group or a named subscription has yet to finish them.
    pub fn keeps_unfinished(&self) -> bool {
        self.class != StreamClass::Memory && self.compaction.is_none() && self.retention.age_seconds.is_none()
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Who chooses the shard of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Partitioner {
    /// Felix's clients, by one hash.
    #[default]
    Felix,
    /// Kafka's producers too, each by its own hash.
    Kafka,
    /// A partitioner of a later version.
    #[serde(untagged)]
    Unknown(String),
}

/// The codec with which the publishers of a stream compress their batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Compression {
    /// Batches stay plain.
    #[default]
    None,
    /// Zstandard, which saves more bytes.
    Zstd,
    /// LZ4, which takes less processor time.
    Lz4,
    /// A codec of a later version.
    #[serde(untagged)]
    Unknown(String),
}

/// What an ack means.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StreamClass {
    /// The record is in the broker's memory.
    Memory,
    /// The record is synced to the broker's disk, unless the stream has a sync interval.
    Durable,
    /// The record is synced to the disks of two of the shard's three replicas.
    Quorum,
    /// Only in a request: an existing stream keeps its class, and a new one is quorum in a cluster and durable on a single broker.
    /// It is sent as null, which brokers before 0.8.0 refuse. They would take a missing class for `memory`.
    #[default]
    #[serde(untagged)]
    Unset,
    /// A class of a later version.
    #[serde(untagged)]
    Unknown(String),
}

/// What happens to publishers when the broker's memory budget is used up, or when they reach the rate limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Overload {
    /// They are slowed down (backpressure).
    #[default]
    Pace,
    /// Their batches are rejected.
    Shed,
    /// A policy of a later version.
    #[serde(untagged)]
    Unknown(String),
}

/// A stream's default for subscriptions that do not keep up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SlowSubscriber {
    /// What happens once the lag exceeds the window.
    pub policy: SlowSubscriberPolicy,
    /// Maximum lag in bytes; at most the ring.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window_bytes: Option<u64>,
    /// Whether a subscription may use [`SlowSubscriberPolicy::Block`].
    pub allow_block: bool,
}

/// What happens to a subscription that lags by more than its window.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SlowSubscriberPolicy {
    /// Newer records are skipped.
    #[default]
    DropNew,
    /// Older records are skipped.
    DropOld,
    /// Publishers wait for it.
    Block,
    /// A policy of a later version.
    #[serde(untagged)]
    Unknown(String),
}

/// What a durable or quorum stream keeps. Old records are removed when either limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Maximum age of records. Unless it is set, records stay for 7 days, and while a group or a named subscription has yet to finish
    /// them. A dead letter stays until it is redriven or discarded. A compacted stream has one hour instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
    /// Maximum size of each shard; no limit unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

/// The settings of a compacted stream. It keeps the latest record of each key, and its [`Retention`] limits only the full history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Compaction {
    /// For how long a deletion is kept; for ever unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_retention_seconds: Option<u64>,
}

impl Compaction {
    /// After how many seconds a deletion is dropped. `None` if it stays for ever, which [`MAX_AGE_SECONDS`] also means.
    #[must_use]
    pub fn expiry_seconds(self) -> Option<u64> {
        self.deletion_retention_seconds
            .filter(|seconds| *seconds != MAX_AGE_SECONDS)
    }
}
