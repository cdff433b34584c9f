//! FelixBenchmark: a run of the latency matrix or of a sweep against a FelixCluster, or a schedule of such runs.

mod status;
mod thresholds;
mod unchanged;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

pub use self::{
    status::{
        BenchmarkEnvironment, BenchmarkPhase, FelixBenchmarkStatus, LastRun, LatencyResult, ResultReference,
    },
    thresholds::{Figure, FigureCheck, RowThreshold, ThresholdsSpec},
};
use crate::{
    cluster::SchedulingSpec,
    duration::DurationText,
    quantity::{byte_count_schema, optional_byte_count},
    shared::{ClusterReference, ResourceSpec},
    stream::{Compression, StreamClass},
};

/// What a benchmark should measure.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "felix.dev",
    version = "v1alpha1",
    kind = "FelixBenchmark",
    plural = "felixbenchmarks",
    namespaced,
    derive = "PartialEq",
    status = "FelixBenchmarkStatus",
    shortname = "fxb",
    category = "felix",
    doc = "A benchmark of a FelixCluster of the same namespace, once or on a schedule. Each run has a Job and a stream of its own. Its results stay in its status.",
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "Phase of the run"
    ),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason", description = "Reason for the phase"),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "The FelixCluster that is measured"
    ),
    printcolumn(
        name = "Passed",
        type_ = "boolean",
        json_path = ".status.passed",
        description = "Whether every record arrived, unchanged and once, and no threshold was missed"
    ),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule", description = "When it runs", priority = 1),
    printcolumn(
        name = "Next-Run",
        type_ = "string",
        json_path = ".status.nextRunTime",
        description = "When the next run is due",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 63").message(
        "metadata.name: choose a name of at most 63 characters; it becomes a label"
    ),
    validation = Rule::new("!has(self.spec.schedule) || size(self.metadata.name) <= 52").message(
        "metadata.name: with spec.schedule, choose a name of at most 52 characters; each run adds a number to it"
    ),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.latency) != has(self.sweep)").message(
    "spec.latency and spec.sweep: set exactly one of them"
))]
#[x_kube(validation = Rule::new(
    "has(self.sweep) == has(oldSelf.sweep) && has(self.scheduling) == has(oldSelf.scheduling)"
).message("sweep and scheduling cannot be added or removed: create another FelixBenchmark instead"))]
#[x_kube(validation = Rule::new("self.pods == 1 || !has(self.sweep) || !(self.sweep.name in ['requests', 'work', 'open-messaging', 'backlog'])").message(
    "spec.pods: set it to 1; in the sweeps requests, work, open-messaging and backlog, both ends of a record must be in one pod"
))]
#[x_kube(validation = Rule::new(
    "!has(self.latency) || !has(self.latency.rows) || size(self.latency.rows) * self.trials <= 320"
).message("spec.trials: use fewer trials or rows; the ConfigMap of the results holds 320 trials of all rows together"))]
#[x_kube(validation = Rule::new("!has(self.stream) || !has(self.streamRef)").message(
    "spec.stream and spec.streamRef: set at most one of them"
))]
#[x_kube(validation = Rule::new(
    "has(self.stream) == has(oldSelf.stream) && has(self.streamRef) == has(oldSelf.streamRef) && has(self.schedule) == has(oldSelf.schedule)"
).message("stream, streamRef and schedule cannot be added or removed: create another FelixBenchmark instead"))]
#[x_kube(validation = Rule::new("!has(self.schedule) || !has(self.streamRef)").message(
    "spec.streamRef: with spec.schedule, name the FelixStream in spec.stream.like"
))]
#[x_kube(validation = Rule::new("has(self.schedule) || !has(self.historyLimit)").message(
    "spec.historyLimit: leave it out, or set spec.schedule"
))]
#[x_kube(validation = Rule::new(
    "!has(self.thresholds) || !has(self.thresholds.maxRegressionPercent) || (has(self.schedule) && (!has(self.historyLimit) || self.historyLimit >= 4))"
).message("spec.thresholds.maxRegressionPercent compares with earlier runs: set spec.schedule, and keep a historyLimit of at least 4"))]
pub struct FelixBenchmarkSpec {
    /// The FelixCluster to measure, in the same namespace. It cannot change.
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "clusterRef cannot change: create another FelixBenchmark instead"
    ))]
    pub cluster_ref: ClusterReference,
    /// The settings of the stream that each run creates for itself, and deletes afterwards. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "stream cannot change: create another FelixBenchmark instead"
    ))]
    pub stream: Option<BenchmarkStreamSpec>,
    /// The older form of stream.like. Prefer that, because the operator of 0.7.0 writes into the stream that this names. It cannot
    /// change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "streamRef cannot change: create another FelixBenchmark instead"
    ))]
    pub stream_ref: Option<StreamReference>,
    /// The latency matrix: a preset or rows of your own. Set either latency or sweep. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new(unchanged::latency()).message(
        "latency cannot change: create another FelixBenchmark instead"
    ))]
    pub latency: Option<LatencySpec>,
    /// A sweep to run in place of the latency matrix. It measures Felix alone, on the one stream. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "sweep cannot change: create another FelixBenchmark instead"
    ))]
    pub sweep: Option<SweepSpec>,
    /// How often each row or point is measured. The status has the medians. It cannot change.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 10))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "trials cannot change: create another FelixBenchmark instead"
    ))]
    pub trials: i32,
    /// Number of load pods, which share the publishers and subscribers of each row. It cannot change.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 64))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "pods cannot change: create another FelixBenchmark instead"
    ))]
    pub pods: i32,
    /// How the load pods connect. auto is UDP, and TCP if UDP does not answer or the traffic is heavy. It cannot change.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "transport cannot change: create another FelixBenchmark instead"
    ))]
    pub transport: BenchmarkTransport,
    /// Where the load pods may run. By default they have the brokers' node selector, tolerations and required node affinity. They
    /// always prefer nodes without a broker and without another load pod. It cannot change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new(unchanged::scheduling()).message(
        "scheduling cannot change: create another FelixBenchmark instead"
    ))]
    #[x_kube(validation = Rule::new("!has(self.spread)").message(
        "scheduling.spread is only for brokers: leave it out, since load pods always prefer different nodes"
    ))]
    pub scheduling: Option<SchedulingSpec>,
    /// Timeout for the run, for example 1h30m. 30m by default. It cannot change.
    #[serde(default = "half_an_hour")]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "deadline cannot change: create another FelixBenchmark instead"
    ))]
    pub deadline: DurationText,
    /// CPU and memory of each load pod, with the defaults of a broker. What you leave out keeps its default. It cannot change.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "resources cannot change: create another FelixBenchmark instead"
    ))]
    pub resources: ResourceSpec,
    /// Limits for the figures. A run that misses one fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub thresholds: Option<ThresholdsSpec>,
    /// When to run, as in a CronJob and in UTC, for example "0 3 * * 0". Each run is a FelixBenchmark with the label
    /// felix.dev/schedule. By default the benchmark runs once, now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub schedule: Option<String>,
    /// With a schedule, the number of passed runs that are kept. 10 by default. The last three failed runs are kept too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub history_limit: Option<i32>,
    /// While this is true, the benchmark has neither Job nor stream. A run that had begun starts over afterwards, and a schedule
    /// waits for its next time.
    #[serde(default)]
    pub suspend: bool,
}

impl FelixBenchmarkSpec {
    /// The name of the FelixStream whose settings are copied.
    pub fn original(&self) -> Option<&str> {
        let like = self.stream.as_ref().and_then(|stream| stream.like.as_deref());
        like.or_else(|| Some(&self.stream_ref.as_ref()?.name))
    }
}

impl FelixBenchmark {
    /// The scheduled FelixBenchmark of which this one is a run.
    pub fn scheduled_by(&self) -> Option<&OwnerReference> {
        let mut owners = self.metadata.owner_references.iter().flatten();
        owners.find(|owner| owner.kind == "FelixBenchmark" && owner.controller == Some(true))
    }
}

/// The stream of a run.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!has(self.like) || !(has(self.class) || has(self.syncInterval) || has(self.shards) || has(self.compression))").message(
    "stream.like: leave out class, syncInterval, shards and compression, which are copied"
))]
#[x_kube(validation = Rule::new("!has(self.syncInterval) || (has(self.class) && self.class == 'durable')").message(
    "stream.syncInterval: leave it out, or write `class: durable`"
))]
#[serde(rename_all = "camelCase")]
pub struct BenchmarkStreamSpec {
    /// A FelixStream of the same namespace whose class, sync interval, shards, compression, partitioner and ring are copied. Nothing
    /// is written to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub like: Option<String>,
    /// By default that of a new FelixStream: quorum with several brokers, and otherwise durable. The sweep requests takes memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<StreamClass>,
    /// With this, a durable stream acknowledges records before their sync: 1s to 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::stream::sync_interval")]
    pub sync_interval: Option<String>,
    /// Number of shards. 1 by default, and 12 in the sweeps open-messaging and backlog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub shards: Option<i32>,
    /// The codec. none by default. With a codec, the records are JSON events instead of random bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<Compression>,
}

impl BenchmarkStreamSpec {
    /// The value of `syncInterval` in seconds. `None` if it is absent or invalid.
    pub fn sync_interval_seconds(&self) -> Option<u64> {
        Some(crate::retention::parse_age(self.sync_interval.as_deref()?)?.as_secs())
    }
}

/// A FelixStream in the same namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReference {
    /// metadata.name of the FelixStream.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// Rows of the latency matrix: either a preset or one's own.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.preset) != has(self.rows)").message(
    "latency: set either preset or rows"
))]
pub struct LatencySpec {
    /// Built-in rows: quick takes about a minute, full measures everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preset: Option<LatencyPreset>,
    /// Rows of your own, measured one after the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub rows: Option<Vec<LatencyRow>>,
}

/// Built-in rows: quick takes about a minute, full measures everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LatencyPreset {
    /// Payload 0 and 1024 bytes, fanout 1 and 10: about a minute.
    Quick,
    /// The whole matrix.
    Full,
}

impl LatencyPreset {
    /// The name on the benchmark's command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Quick => "quick",
            Self::Full => "full",
        }
    }
}

/// One row of the matrix: a record size, a number of subscribers and a batch size.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LatencyRow {
    /// Size of a record in bytes.
    #[schemars(range(min = 0, max = 1_047_552))]
    pub payload_bytes: i32,
    /// Number of subscribers. Each gets every record.
    #[schemars(range(min = 1, max = 1000))]
    pub fanout: i32,
    /// Records in a batch. With 1, each record waits for the acknowledgement of the one before.
    #[schemars(range(min = 1, max = 1024))]
    pub batch: i32,
    /// Records to measure. 5000 by default.
    #[serde(default = "five_thousand")]
    #[schemars(range(min = 1, max = 100_000_000))]
    pub records: i32,
    /// Warm-up records, which are not measured. 500 by default.
    #[serde(default = "five_hundred")]
    #[schemars(range(min = 0, max = 10_000_000))]
    pub warmup_records: i32,
}

/// A sweep, which varies one parameter of the load.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "self.name in ['open-messaging', 'backlog'] || !(has(self.publishers) || has(self.consumers) || has(self.keys) || has(self.payloadBytes))"
).message("sweep: leave out publishers, consumers, keys and payloadBytes; only open-messaging and backlog take them"))]
#[x_kube(validation = Rule::new("self.name == 'backlog' || !has(self.backlogBytes)").message(
    "sweep.backlogBytes: leave it out, or choose the sweep backlog"
))]
pub struct SweepSpec {
    /// One of payload, rate, fan-in, topics, requests, work, open-messaging and backlog. The last four need pods: 1. requests needs a
    /// memory stream, and backlog a durable or quorum stream.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = Rule::new(
        "self in ['payload', 'rate', 'requests', 'fan-in', 'topics', 'work', 'open-messaging', 'backlog']"
    ).message(
        "sweep.name: choose payload, rate, requests, fan-in, topics, work, open-messaging or backlog; publishers, outstanding and \
         shapes need more than one stream, so run those by hand with felix-bench sweep"
    ))]
    pub name: String,
    /// In open-messaging and backlog, the number of publishers. 4 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub publishers: Option<i32>,
    /// In open-messaging and backlog, the number of consumers, which divide the stream's shards among them. 4 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub consumers: Option<i32>,
    /// In open-messaging and backlog, each record gets one of this many keys at random. 100000 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub keys: Option<i32>,
    /// In open-messaging and backlog, the size of a record in bytes. 1024 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_047_552))]
    pub payload_bytes: Option<i32>,
    /// In backlog, how much piles up before the consumers catch up. Choose several times the memory limit of a broker. 3Gi by default.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "backlog")]
    pub backlog_bytes: Option<i64>,
}

/// How the load pods connect to the brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum BenchmarkTransport {
    /// UDP, and TCP if UDP does not answer or the traffic is heavy.
    #[default]
    Auto,
    /// QUIC over UDP.
    Udp,
    /// QUIC over TCP.
    Tcp,
}

fn backlog(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(1 << 20, 64 << 30)
}

fn one() -> i32 {
    1
}

fn half_an_hour() -> DurationText {
    DurationText::new("30m")
}

fn five_thousand() -> i32 {
    5000
}

fn five_hundred() -> i32 {
    500
}
