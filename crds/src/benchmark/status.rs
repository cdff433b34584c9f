//! The status of a FelixBenchmark: its phase, its figures and where they were measured.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Figure, FigureCheck};
use crate::{bounds, condition::Condition};

/// Observed state of a run. A schedule has the results of its last finished run.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FelixBenchmarkStatus {
    /// metadata.generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub observed_generation: Option<i64>,
    /// Complete and Failed, as in a Job. Ready equals Complete. Stalled is True if the run has failed or waits for a person. A
    /// schedule is Ready while it works, whatever its runs find.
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
    /// Whether every record was delivered once, in order and unchanged, and no threshold was missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<bool>,
    /// The node of each load pod, in the order of their indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub nodes: Vec<String>,
    /// Whether a load pod shared its node, and so its processors, with a broker of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_node_with_broker: Option<bool>,
    /// Results of each row, or of each point of a sweep. Latencies and rates are medians of the trials, and faults are sums.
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
    /// With a schedule, the last run that has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<LastRun>,
    /// With a schedule, when the next run is due. It lies in the past while the run before it has not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounds::time")]
    pub next_run_time: Option<String>,
}

/// A finished run of a schedule.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRun {
    /// Name of its FelixBenchmark.
    #[schemars(length(max = 63))]
    pub name: String,
    /// Why it has passed or failed, in one word.
    #[schemars(length(max = 64))]
    pub reason: String,
}

/// Phase of the run. Succeeded and Failed are final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BenchmarkPhase {
    /// The run waits for its cluster, its stream or a node.
    Pending,
    /// The Job is running.
    Running,
    /// The benchmark has a schedule, and starts runs.
    Scheduled,
    /// spec.suspend is true.
    Suspended,
    /// Every row passed.
    Succeeded,
    /// A row did not pass, a threshold was missed, or the run could not be completed.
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
    /// Records measured.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub records: i64,
    /// Median time from publish to delivery. Rows with batches and sweeps at full speed measure no latency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub p50_nanoseconds: Option<i64>,
    /// 99th percentile of that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub p99_nanoseconds: Option<i64>,
    /// 99.9th percentile of that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub p999_nanoseconds: Option<i64>,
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
    /// Whether all records of the row arrived once, in order and unchanged.
    pub passed: bool,
    /// In a sweep, the value of the parameter that it varies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub x: Option<i64>,
    /// In a sweep with several series, the one that this point belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub series: Option<String>,
    /// In a sweep, whether the brokers held the publishers back from their intended rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog: Option<bool>,
    /// In a sweep, whether the load pods themselves were too late for the latencies to count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invalid: Option<bool>,
    /// In open-messaging and backlog, the 99th percentile of the time to a publisher's ack while the consumers keep up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub ack_p99_nanoseconds: Option<i64>,
    /// In backlog, the records delivered per second while the consumers catch up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub catch_up_per_second: Option<i64>,
    /// In backlog, the 99th percentile of the time to a publisher's ack while the consumers catch up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub catch_up_ack_p99_nanoseconds: Option<i64>,
    /// The figures that have a limit or a baseline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub checks: Vec<FigureCheck>,
}

impl LatencyResult {
    /// The value of a figure, if the row has measured it. Up to 0.7.0, results have 0 in place of a missing latency, and the time that
    /// batches wait in buffers.
    pub fn figure(&self, figure: Figure) -> Option<i64> {
        let is_timed = self.batch <= 1 || self.x.is_some();
        let latency = |nanoseconds: Option<i64>| nanoseconds.filter(|time| is_timed && *time > 0);
        match figure {
            Figure::P50 => latency(self.p50_nanoseconds),
            Figure::P99 => latency(self.p99_nanoseconds),
            Figure::P999 => latency(self.p999_nanoseconds),
            Figure::RecordsPerSecond => Some(self.delivered_per_second),
            Figure::BytesPerSecond => Some(self.delivered_bytes_per_second),
            Figure::CatchUpPerSecond => self.catch_up_per_second,
        }
        .filter(|_| self.invalid != Some(true))
    }
}

/// Where a run took place.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BenchmarkEnvironment {
    /// Version of the brokers. Several are separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub broker_version: Option<String>,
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
    /// Node that the first load pod ran on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node: Option<String>,
    /// UDP receive buffer that the Job got.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_099_511_627_776_i64))]
    pub udp_receive_granted_bytes: Option<i64>,
    /// UDP send buffer that the Job got.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_099_511_627_776_i64))]
    pub udp_send_granted_bytes: Option<i64>,
    /// Size of the largest datagram used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 65_535))]
    pub mtu_bytes: Option<i32>,
    /// Transport that the first load pod used: udp or tcp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub transport: Option<String>,
    /// Class of the stream: memory, durable or quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub stream_class: Option<String>,
    /// Number of shards of the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 65_535))]
    pub stream_shards: Option<i32>,
    /// Codec of the stream, or none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub stream_compression: Option<String>,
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
