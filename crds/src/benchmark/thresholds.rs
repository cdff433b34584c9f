//! `spec.thresholds` of a FelixBenchmark, and what the status says about each figure that was judged.

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::quantity::{listed_byte_count_schema, optional_byte_count};

/// Limits for the figures of a run.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ThresholdsSpec {
    /// With a schedule, by how much a row's median latency or rate may be worse than the median of the earlier passed runs. Three
    /// times their noise is allowed on top. It applies from the fourth run on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 99))]
    pub max_regression_percent: Option<i32>,
    /// Absolute limits. Each entry applies to the rows that agree with all its payloadBytes, fanout, batch and x, and so to all rows
    /// if it has none of them. A limit that no such row has measured fails the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub rows: Vec<RowThreshold>,
}

/// Absolute limits for some rows.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "has(self.maxP50) || has(self.maxP99) || has(self.maxP999) || has(self.minRecordsPerSecond) || has(self.minBytesPerSecond)"
).message("thresholds.rows: give each entry one of maxP50, maxP99, maxP999, minRecordsPerSecond and minBytesPerSecond"))]
pub struct RowThreshold {
    /// Only rows with this size of a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_048_576))]
    pub payload_bytes: Option<i64>,
    /// Only rows with this number of subscribers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub fanout: Option<i32>,
    /// Only rows with this number of records in a batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1024))]
    pub batch: Option<i32>,
    /// Only the point of a sweep with this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub x: Option<i64>,
    /// The longest median time from publish to delivery, such as 500us, 2.5ms or 1s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "latency")]
    pub max_p50: Option<String>,
    /// The same for the 99th percentile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "latency")]
    pub max_p99: Option<String>,
    /// The same for the 99.9th percentile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "latency")]
    pub max_p999: Option<String>,
    /// The fewest records delivered per second, to all subscribers together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_i64))]
    pub min_records_per_second: Option<i64>,
    /// The fewest bytes delivered per second, to all subscribers together, for example 100Mi.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "rate")]
    pub min_bytes_per_second: Option<i64>,
}

/// A figure of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Figure {
    /// The median latency, in nanoseconds.
    P50,
    /// Its 99th percentile.
    P99,
    /// Its 99.9th percentile.
    P999,
    /// Records delivered per second.
    RecordsPerSecond,
    /// Bytes delivered per second.
    BytesPerSecond,
    /// Records delivered per second while the consumers catch up.
    CatchUpPerSecond,
}

impl Figure {
    /// All figures.
    pub const ALL: [Self; 6] = [
        Self::P50,
        Self::P99,
        Self::P999,
        Self::RecordsPerSecond,
        Self::BytesPerSecond,
        Self::CatchUpPerSecond,
    ];

    /// Its text in a status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::P50 => "p50",
            Self::P99 => "p99",
            Self::P999 => "p999",
            Self::RecordsPerSecond => "recordsPerSecond",
            Self::BytesPerSecond => "bytesPerSecond",
            Self::CatchUpPerSecond => "catchUpPerSecond",
        }
    }

    /// Whether it is a time, so that less is better.
    pub fn is_latency(self) -> bool {
        matches!(self, Self::P50 | Self::P99 | Self::P999)
    }
}

/// What a figure was compared with. Latencies are in nanoseconds.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FigureCheck {
    /// The figure.
    pub figure: Figure,
    /// Its median in the earlier passed runs of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub baseline: Option<i64>,
    /// How much those runs differ, in thousandths of the baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub noise_permille: Option<i64>,
    /// The strictest of its limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub limit: Option<i64>,
    /// Whether the figure is worse than that limit.
    pub missed: bool,
}

fn latency(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 12,
        "x-kubernetes-validations": [{
            "rule": "self.matches('^[0-9]{1,6}([.][0-9]{1,3})?(us|ms|s)$')",
            "message": "write a latency with the unit us, ms or s, for example 500us or 2.5ms",
        }],
    })
}

fn rate(_: &mut SchemaGenerator) -> Schema {
    listed_byte_count_schema(1, 1 << 40)
}
