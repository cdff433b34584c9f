//! FelixStream: a named, sharded log of records in a FelixCluster.

use std::time::Duration;

use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::{
    access::{AccessRule, Right},
    condition::Condition,
    group::GroupSpec,
    quantity::{at_most, byte_count, byte_count_schema, optional_byte_count},
    retention::{RetentionSpec, deletion_age, parse_age},
    shared::DeletionPolicy,
    team::{BudgetAmounts, ConnectionStatus, TeamStatus},
};

/// CEL rule: a stream never gets fewer shards. It compares with the status, so that a number which the brokers have refused can be
/// taken back. They know which higher numbers are allowed, and name them.
const KEEPS_ITS_SHARDS: &str = "self.spec.shards >= oldSelf.spec.shards || !has(oldSelf.status) || !has(oldSelf.status.shards) \
    || self.spec.shards >= oldSelf.status.shards";

/// CEL rule: the class does not change. The field may be removed, and may be added with the class that the stream has.
const KEEPS_ITS_CLASS: &str = "!has(self.spec.class) || (has(oldSelf.spec.class) ? self.spec.class == oldSelf.spec.class \
    : !has(oldSelf.status) || !has(oldSelf.status.class) || self.spec.class == oldSelf.status.class)";

/// CEL rule: only a memory stream has a policy for slow subscribers. It reads the status, so that such a stream may lose `spec.class`.
const POLICY_NEEDS_MEMORY: &str = "(self.spec.slowSubscriber.policy == 'drop_new' && !self.spec.slowSubscriber.allowBlock) \
    || (has(self.spec.class) ? self.spec.class == 'memory' : has(self.status) && has(self.status.class) && self.status.class == 'memory')";

/// CEL expression: the spec does not ask for a memory stream.
const NOT_MEMORY: &str = "!has(self.class) || self.class != 'memory'";

/// Desired state of a stream.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "felix.dev",
    version = "v1alpha1",
    kind = "FelixStream",
    plural = "felixstreams",
    namespaced,
    derive = "PartialEq",
    status = "FelixStreamStatus",
    shortname = "fxs",
    category = "felix",
    doc = "A stream in a FelixCluster: a named, sharded log of records.",
    validation = Rule::new(KEEPS_ITS_SHARDS).message(
        "spec.shards: keep at least the number in status.shards; for fewer shards, create another FelixStream"
    ),
    validation = Rule::new(KEEPS_ITS_CLASS).message(
        "spec.class cannot change: keep the one in status.class, or create another FelixStream"
    ),
    validation = Rule::new(POLICY_NEEDS_MEMORY).message(
        "spec.slowSubscriber: leave it out, or write `class: memory`; slow subscribers of the other classes read from the disk and lose nothing that retention keeps"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the stream exists as the spec says"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Why it is ready, or not"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "The FelixCluster that holds it"
    ),
    printcolumn(
        name = "Stream",
        type_ = "string",
        json_path = ".status.streamName",
        description = "The name that clients use"
    ),
    printcolumn(
        name = "Class",
        type_ = "string",
        json_path = ".status.class",
        description = "What an ack means"
    ),
    printcolumn(
        name = "Shards",
        type_ = "integer",
        json_path = ".spec.shards",
        description = "Shards of the stream"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(window_fits()).message(
    "slowSubscriber.windowBytes: lower it to at most ringBytes, or raise ringBytes"
))]
#[x_kube(validation = Rule::new(format!("{NOT_MEMORY} || !has(self.retention)")).message(
    "retention: leave it out, or create a stream with class durable or quorum; a memory stream keeps what fits into ringBytes"
))]
#[x_kube(validation = Rule::new("has(self.streamName) == has(oldSelf.streamName)").message(
    "streamName cannot be added or removed later: create another FelixStream instead"
))]
#[x_kube(validation = Rule::new(
    "(has(self.partitioner) && self.partitioner == 'kafka') == (has(oldSelf.partitioner) && oldSelf.partitioner == 'kafka')"
).message(
    "partitioner cannot change: keys would move between shards; create another FelixStream instead"
))]
#[x_kube(validation = Rule::new(format!("{NOT_MEMORY} || !has(self.compacted) || !self.compacted")).message(
    "compacted: leave it out, or create a stream with class durable or quorum"
))]
#[x_kube(validation = Rule::new("!has(self.deletionRetention) || (has(self.compacted) && self.compacted)").message(
    "deletionRetention: leave it out, or create a stream with compacted: true"
))]
#[x_kube(validation = Rule::new(
    "(has(self.compacted) && self.compacted) == (has(oldSelf.compacted) && oldSelf.compacted)"
).message(
    "compacted cannot change: create another FelixStream instead"
))]
#[x_kube(validation = Rule::new(
    "!has(self.compression) || self.compression == 'none' || !has(self.compacted) || !self.compacted"
).message(
    "compression: leave it out with compacted: true; the records of a compacted stream stay plain"
))]
#[x_kube(validation = Rule::new(format!("{NOT_MEMORY} || !has(self.maxBytes)")).message(
    "maxBytes: leave it out, or create a stream with class durable or quorum; a memory stream keeps what fits into ringBytes"
))]
#[x_kube(validation = Rule::new(
    "!has(self.maxBytes) || !has(self.retention) || !has(self.retention.bytes) || (has(self.compacted) && self.compacted)"
).message(
    "maxBytes: set either it, which refuses new records, or retention.bytes, which deletes old ones; only a compacted stream takes both"
))]
#[x_kube(validation = Rule::new("!has(self.syncInterval) || (has(self.class) && self.class == 'durable')").message(
    "syncInterval: leave it out, or write `class: durable`"
))]
#[x_kube(validation = Rule::new(
    "!has(self.syncInterval) || (!has(self.deduplicationWindow) && !(has(self.compacted) && self.compacted))"
).message(
    "syncInterval: leave out either it, or compacted and deduplicationWindow, which need a sync before each ack"
))]
#[x_kube(validation = Rule::new(
    "has(self.syncInterval) ? has(oldSelf.syncInterval) && self.syncInterval == oldSelf.syncInterval : !has(oldSelf.syncInterval)"
).message(
    "syncInterval cannot change: create another FelixStream instead"
))]
pub struct FelixStreamSpec {
    /// The FelixCluster that holds the stream. It cannot change.
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "clusterRef cannot change: create another FelixStream instead"
    ))]
    pub cluster_ref: StreamClusterReference,
    /// Name of the stream for clients: up to 253 letters, digits, `_`, `.` and `-`. By default metadata.name. The name of a
    /// team's stream begins with its namespace and a dot, and is NAMESPACE.NAME by default. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._-]+$')").message(
        "streamName: use 1 to 253 ASCII letters, digits, '_', '.' and '-'"
    ))]
    #[x_kube(validation = Rule::new(
        "!self.matches('^([.][.]?|_others|__(consumer_offsets|transaction_state|kafka_groups(_durable)?|felix_.*))$')"
    ).message(
        "streamName: this name is reserved; choose another"
    ))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "streamName cannot change: create another FelixStream instead"
    ))]
    pub stream_name: Option<String>,
    /// Durability of an acknowledged record. quorum: it is synced on two of three replicas, and the stream stays available when one
    /// broker fails; the cluster needs 3 brokers or more. durable: it is synced to the volume of one broker, unless there is a
    /// syncInterval. memory: it is lost when the broker stops. By default a new stream is quorum if its cluster has several brokers,
    /// and otherwise durable. The class never changes, also not when the cluster gets more brokers. status.class shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<StreamClass>,
    /// With this, a durable stream acknowledges and delivers records before their sync, so a crash can lose those of about this
    /// time: 1s to 60s. By default each ack follows the sync. It rules out compaction, ids, conditions, transactions and holding dead
    /// letters. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sync_interval")]
    pub sync_interval: Option<String>,
    /// Number of shards (partitions), among which records are divided by their keys. 1 by default. It can rise to a multiple, or
    /// to any number with partitioner kafka or class memory. A memory stream then loses its records, and needs the annotation
    /// felix.dev/discard-records-for-shards with the new number.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 256))]
    pub shards: i32,
    /// With kafka, Kafka's producers may send records with keys to several shards. felix by default. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioner: Option<Partitioner>,
    /// Whether a durable or quorum stream keeps the latest record of each key, whatever its retention. The retention then limits
    /// only how long replaced values stay, so it needs no age forever. false by default. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compacted: Option<bool>,
    /// How long a compacted stream keeps tombstones, such as 7d. For ever by default. With partitioner felix, it rules out growth.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "deletion_age")]
    pub deletion_retention: Option<String>,
    /// When the oldest records of a durable or quorum stream are deleted: beyond either limit, by whole segments, so somewhat
    /// more is kept. It can change at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionSpec>,
    /// Size of its log at which each shard of a durable or quorum stream refuses records, for example 10Gi. It deletes nothing. A
    /// team's stream that is compacted or has no retention.bytes gets the team's default. It can change at any time.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "crate::retention::bytes")]
    pub max_bytes: Option<i64>,
    /// Size of each shard's ring, which holds its newest records in memory. 64 MiB by default, less while the broker is short of
    /// memory. Durable and quorum streams read older records from the disk.
    #[serde(default = "sixty_four_mebibytes", deserialize_with = "byte_count")]
    #[schemars(schema_with = "ring")]
    pub ring_bytes: i64,
    /// Bytes per second that each shard takes from all its publishers, for example 10Mi; at least 1Ki. No limit by default. It can
    /// change at any time.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "rate")]
    pub publish_bytes_per_second: Option<i64>,
    /// Number of ids that each shard remembers, to store a record with an id only once. Without it, such records are refused. It
    /// can change at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 131_072))]
    pub deduplication_window: Option<i32>,
    /// The codec with which publishers compress their batches. zstd saves more bytes, and lz4 takes less CPU time. none by
    /// default. Records with an id stay uncompressed, and compacted streams cannot have it. It can change at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<Compression>,
    /// What happens to publishers when the broker is out of memory, or when they reach publishBytesPerSecond. pace (the default):
    /// they wait (backpressure). shed: their records are refused with a retryable error.
    #[serde(default)]
    pub overload: OverloadPolicy,
    /// What happens to subscribers that cannot keep up. A subscription can override it. It needs class memory.
    #[serde(default)]
    pub slow_subscriber: SlowSubscriberSpec,
    /// Whether the stream stays on the broker or is deleted with this FelixStream.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// Who may use the stream if its FelixCluster requires tokens, in addition to the cluster's own rules. By default every pod
    /// of this namespace may publish and subscribe; an empty list allows nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.all(r, !has(r.prefix) && !('manage' in r.may))").message(
        "access: move rules with a prefix or the right manage to authentication.access of the FelixCluster"
    ))]
    pub access: Option<Vec<AccessRule>>,
    /// Consumer groups that exist before their first worker, with the settings that hold for all their workers. Removing one from
    /// this list removes only its settings, and keeps the group with its jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    #[x_kube(validation = Rule::new("self.all(g, self.exists_one(h, h.name == g.name))").message(
        "groups: list each name only once"
    ))]
    pub groups: Option<Vec<GroupSpec>>,
}

impl FelixStreamSpec {
    /// The value of `syncInterval` in seconds. `None` if it is absent or invalid.
    pub fn sync_interval_seconds(&self) -> Option<u64> {
        Some(parse_age(self.sync_interval.as_deref()?)?.as_secs())
    }

    /// The value of `deletionRetention`. `None` if it is absent or invalid.
    pub fn max_deletion_age(&self) -> Option<Duration> {
        parse_age(self.deletion_retention.as_deref()?)
    }
}

impl FelixStream {
    /// The class of its stream. `None` if the spec names none, and the operator has not created or adopted the stream yet.
    pub fn class(&self) -> Option<StreamClass> {
        self.spec.class.or_else(|| self.status.as_ref()?.class)
    }

    /// The namespace of its FelixCluster.
    pub fn cluster_namespace(&self) -> &str {
        let named = self.spec.cluster_ref.namespace.as_deref();
        named.or(self.metadata.namespace.as_deref()).unwrap_or_default()
    }

    /// Its own namespace, if its FelixCluster is in another one.
    pub fn team(&self) -> Option<&str> {
        let own = self.metadata.namespace.as_deref()?;
        (own != self.cluster_namespace()).then_some(own)
    }

    /// `spec.access`, or the default rule if it is absent.
    pub fn rules(&self) -> Vec<AccessRule> {
        let namespace = self.metadata.namespace.as_deref().unwrap_or_default();
        self.spec.access.clone().unwrap_or_else(|| {
            vec![AccessRule {
                service_account: Some(format!("{namespace}/*")),
                user: None,
                group: None,
                may: vec![Right::Publish, Right::Subscribe],
                prefix: None,
                consumer_groups: None,
            }]
        })
    }
}

/// The FelixCluster of a stream.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamClusterReference {
    /// Name of the FelixCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
    /// Namespace of the FelixCluster. By default that of the FelixStream. A cluster in another namespace must select this one in its
    /// spec.teams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')").message(
        "clusterRef.namespace: write the name of a namespace, with lower-case letters, digits and '-'"
    ))]
    pub namespace: Option<String>,
}

/// What an ack means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(description = "")]
pub enum StreamClass {
    /// The record is in the leader's memory.
    Memory,
    /// The record is on the leader's disk.
    Durable,
    /// The record is on two of three disks.
    Quorum,
}

/// Who chooses the shard of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(description = "")]
pub enum Partitioner {
    /// Felix's clients, by one hash.
    Felix,
    /// Kafka's producers too, each by its own hash.
    Kafka,
}

/// The codec with which publishers compress their batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(description = "")]
pub enum Compression {
    /// Batches stay uncompressed.
    None,
    /// Zstandard, which saves more bytes.
    Zstd,
    /// LZ4, which takes less CPU time.
    Lz4,
}

/// What happens to publishers when memory is used up, or the rate limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OverloadPolicy {
    /// Publishers wait (backpressure).
    #[default]
    Pace,
    /// Their batches are refused, to be sent again later.
    Shed,
}

/// What happens to a subscription that does not keep up.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.policy != 'block' || self.allowBlock").message(
    "slowSubscriber: set allowBlock: true with policy block; every subscriber may then hold up the publishers"
))]
pub struct SlowSubscriberSpec {
    /// Policy of subscriptions that name none. drop_new by default; block also needs allowBlock.
    #[serde(default)]
    pub policy: SlowPolicy,
    /// Bytes that a subscription may lag behind, at most ringBytes. 8 MiB by default.
    #[serde(default = "eight_mebibytes", deserialize_with = "byte_count")]
    #[schemars(schema_with = "window")]
    pub window_bytes: i64,
    /// Whether subscriptions may use the policy block, with which publishers wait for them. false by default.
    #[serde(default)]
    pub allow_block: bool,
}

impl Default for SlowSubscriberSpec {
    fn default() -> Self {
        Self {
            policy: SlowPolicy::default(),
            window_bytes: eight_mebibytes(),
            allow_block: false,
        }
    }
}

/// Which records a slow subscription misses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SlowPolicy {
    /// The oldest undelivered bytes are kept. Newer records are skipped and reported as a gap.
    #[default]
    DropNew,
    /// The newest bytes are kept. Older records are skipped and reported as a gap.
    DropOld,
    /// None: the publishers wait.
    Block,
}

/// Observed state of a stream.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FelixStreamStatus {
    /// metadata.generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub observed_generation: Option<i64>,
    /// Ready, and Stalled while the stream waits for a person. Only while they are False: FitsMemory of a memory stream; StorageWritable, LogsIntact and RecordsKept of
    /// the others; HistoryLimited of a compacted one; AccessChecked of one with spec.access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// Name of the stream for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    pub stream_name: Option<String>,
    /// Class of the stream, also if spec.class is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<StreamClass>,
    /// Present if the stream acknowledges records before their sync, which follows within this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40))]
    pub sync_interval: Option<String>,
    /// Number of shards that the stream has. While it differs from spec.shards, the condition Ready says why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub shards: Option<i32>,
    /// ID of this incarnation of the stream. It changes when the stream starts empty again, as a memory stream does when its
    /// broker restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub incarnation: Option<String>,
    /// The former incarnation of a durable stream whose records are gone, for example with their volume. It ends with
    /// @ and a number if only some shards were lost. It stays until the annotation felix.dev/accept-loss has this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub lost_incarnation: Option<String>,
    /// How long a durable or quorum stream keeps its records, such as 7d or forever. Without spec.retention.age, unfinished records
    /// may stay longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40))]
    pub retention_age: Option<String>,
    /// The FelixCluster's limits.defaultRetentionBytes when the stream was created, while it applies in place of
    /// spec.retention.bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub default_retention_bytes: Option<i64>,
    /// The team's defaultMaxBytes that the stream has got, while it applies in place of spec.maxBytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub default_max_bytes: Option<i64>,
    /// What this stream reserves of its team's budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charge: Option<BudgetAmounts>,
    /// The budget of the stream's team, and what all its streams use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub team: Option<TeamStatus>,
    /// How the pods of the stream's team reach the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<ConnectionStatus>,
}

/// CEL rule: the window fits into the ring. Only memory streams are checked, because the API server also fills in a default
/// window for the others, which ignore it.
fn window_fits() -> String {
    let fits = at_most("self.slowSubscriber.windowBytes", "self.ringBytes");
    format!("{NOT_MEMORY} || {fits}")
}

fn one() -> i32 {
    1
}

fn eight_mebibytes() -> i64 {
    8 << 20
}

fn sixty_four_mebibytes() -> i64 {
    64 << 20
}

pub(crate) fn sync_interval(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 40,
        "x-kubernetes-validations": [{
            "rule": "self.matches('^([1-9]s|[1-5][0-9]s|60s|1m)$')",
            "message": "syncInterval: write whole seconds from 1s to 60s, or leave it out for a sync before each ack",
        }],
    })
}

fn ring(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(64 << 10, 64 << 30)
}

fn rate(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(1 << 10, 1 << 40)
}

fn window(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(4 << 10, 64 << 30)
}
