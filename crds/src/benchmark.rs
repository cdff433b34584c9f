//! FelixBenchmark: one run of the latency matrix against a FelixCluster, and its results.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    bounds,
    condition::Condition,
    duration::DurationText,
    shared::{ClusterReference, ResourceSpec},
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
    doc = "One run of a benchmark in a Job against a FelixCluster of the same namespace. Its results stay in its status.",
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
        description = "Whether every record arrived, unchanged and once"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 63").message(
        "metadata.name: choose a name of at most 63 characters; it becomes a label"
    ),
)]
#[serde(rename_all = "camelCase")]
pub struct FelixBenchmarkSpec {
    /// The FelixCluster to measure, in the same namespace. It cannot change.
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "clusterRef cannot change: make another FelixBenchmark instead"
    ))]
    pub cluster_ref: ClusterReference,
    /// The FelixStream to use, in the same namespace. Its class is the one that is measured. It cannot change.
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "streamRef cannot change: make another FelixBenchmark instead"
    ))]
    pub stream_ref: StreamReference,
    /// What to measure: a preset or rows of your own. It cannot change.
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "latency cannot change: make another FelixBenchmark instead"
    ))]
    pub latency: LatencySpec,
    /// Timeout for the run, for example 1h30m. 30m by default. It cannot change.
    #[serde(default = "half_an_hour")]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "deadline cannot change: make another FelixBenchmark instead"
    ))]
    pub deadline: DurationText,
    /// CPU and memory of the Job, with the defaults of a broker. It cannot change.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "resources cannot change: make another FelixBenchmark instead"
    ))]
    pub resources: ResourceSpec,
    /// While this is true, the Job is stopped. A run that had begun starts over.
    #[serde(default)]
    pub suspend: bool,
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
    /// Rows that come with the benchmark: quick takes about a minute, full measures everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preset: Option<LatencyPreset>,
    /// Rows of your own, measured one after the other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub rows: Option<Vec<LatencyRow>>,
}

/// Rows that come with the benchmark: quick takes about a minute, full measures everything.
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
    /// Number of records that are measured. 5000 by default.
    #[serde(default = "five_thousand")]
    #[schemars(range(min = 1, max = 100_000_000))]
    pub records: i32,
    /// Number of warm-up records, which are not measured. 500 by default.
    #[serde(default = "five_hundred")]
    #[schemars(range(min = 0, max = 10_000_000))]
    pub warmup_records: i32,
}

/// Observed state of a run.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FelixBenchmarkStatus {
    /// metadata.generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub observed_generation: Option<i64>,
    /// Complete and Failed, as in a Job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".to_string()]))]
    pub conditions: Vec<Condition>,
    /// Phase of the run. Succeeded and Failed are final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BenchmarkPhase>,
    /// Reason for this phase in one word, for example DeadlineExceeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub reason: Option<String>,
    /// Human-readable reason for this phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    pub message: Option<String>,
    /// Name of the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub job_name: Option<String>,
    /// When the Job began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounds::time")]
    pub start_time: Option<String>,
    /// When the Job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounds::time")]
    pub completion_time: Option<String>,
    /// Whether every record was delivered once, in order and unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<bool>,
    /// Results of each row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub rows: Vec<LatencyResult>,
    /// Where the run took place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<BenchmarkEnvironment>,
    /// Objects that hold the detailed results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub result_refs: Vec<ResultReference>,
}

/// Phase of the run. Succeeded and Failed are final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BenchmarkPhase {
    /// The run waits for its cluster, its stream or a node.
    Pending,
    /// The Job is running.
    Running,
    /// spec.suspend is true.
    Suspended,
    /// Every row passed.
    Succeeded,
    /// A row did not pass, or the Job failed.
    Failed,
}

impl BenchmarkPhase {
    /// Whether the phase can no longer change.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}

/// The figures of one row.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LatencyResult {
    /// Size of a record in bytes.
    #[schemars(range(min = 0, max = 1_099_511_627_776_i64))]
    pub payload_bytes: i64,
    /// Number of subscribers.
    #[schemars(range(min = 0, max = 1_000_000))]
    pub fanout: i32,
    /// Records in a batch.
    #[schemars(range(min = 0, max = 1_000_000))]
    pub batch: i32,
    /// Number of records that were measured.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub records: i64,
    /// Median time from publish to delivery, in nanoseconds.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub p50_nanoseconds: i64,
    /// 99th percentile of this time, in nanoseconds.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub p99_nanoseconds: i64,
    /// 99.9th percentile of this time, in nanoseconds.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub p999_nanoseconds: i64,
    /// Records delivered per second, to all subscribers together.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub delivered_per_second: i64,
    /// Payload bytes delivered per second, to all subscribers together.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub delivered_bytes_per_second: i64,
    /// Records published per second.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub published_per_second: i64,
    /// Records that subscribers missed, reported as gaps.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub dropped: i64,
    /// Records that subscribers missed without a gap being reported.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub lost: i64,
    /// Records that arrived more than once.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub duplicates: i64,
    /// Records that arrived out of order.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub reordered: i64,
    /// Whether the row passed all checks.
    pub passed: bool,
}

/// Where a run took place.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BenchmarkEnvironment {
    /// Version of the benchmark.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub tool_version: Option<String>,
    /// Commit that the benchmark was built from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub tool_commit: Option<String>,
    /// Kernel release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub kernel: Option<String>,
    /// Number of processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 65_536))]
    pub cpus: Option<i32>,
    /// Model of the processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub cpu_model: Option<String>,
    /// Node that the Job ran on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node: Option<String>,
    /// UDP receive buffer in bytes that the kernel granted the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_099_511_627_776_i64))]
    pub udp_receive_granted_bytes: Option<i64>,
    /// UDP send buffer in bytes that the kernel granted the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_099_511_627_776_i64))]
    pub udp_send_granted_bytes: Option<i64>,
    /// Size in bytes of the largest datagram that was used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 65_535))]
    pub mtu_bytes: Option<i32>,
}

/// An object that holds raw results.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultReference {
    /// Kind of the object, for example ConfigMap.
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// Name of the object, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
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
