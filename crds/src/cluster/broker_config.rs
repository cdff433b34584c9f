//! The broker settings in `spec.config` of a FelixCluster.

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::quantity::{byte_count, byte_count_schema, optional_byte_count};

/// Settings of the brokers.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "!has(self.initialMtu) || !has(self.mtuUpperBound) || self.initialMtu <= self.mtuUpperBound"
).message("config: lower initialMtu to at most mtuUpperBound"))]
pub struct BrokerConfigSpec {
    /// Threads that serve clients. By default one for each core of the limit, at most 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub lanes: Option<i32>,
    /// How long a lane polls its sockets after a packet, instead of sleeping. 200 lowers the latency of frequent records, and may
    /// keep all cores of the limit busy. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 10_000))]
    pub busy_poll_microseconds: Option<i32>,
    /// Size of the first datagrams to clients on other machines, at most mtuUpperBound. By default it follows the smallest MTU of the
    /// network interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1200, max = 6500))]
    pub initial_mtu: Option<i32>,
    /// Maximum datagram size in bytes that path MTU discovery tries. By default it follows the largest MTU of the network
    /// interfaces, at most 6500.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1200, max = 6500))]
    pub mtu_upper_bound: Option<i32>,
    /// Packets that a client may receive before it must acknowledge them. 20 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1000))]
    pub ack_eliciting_threshold: Option<i32>,
    /// Memory for streams and clients. It must be below the memory limit, and is half of that by default.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "memory_budget")]
    pub memory_budget_bytes: Option<i64>,
    /// Bytes per second that each broker sends to replicas that catch up and to shards that move, beyond what is newly published. It
    /// decides how long the rebuild of a lost volume takes. 64 MiB by default.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "catch_up_rate")]
    pub catch_up_bytes_per_second: Option<i64>,
    /// Maximum size of a record, with key and headers. 1 MiB by default.
    #[serde(default = "one_mebibyte", deserialize_with = "byte_count")]
    #[schemars(schema_with = "record")]
    pub max_record_bytes: i64,
    /// Maximum number of client connections to a broker. 10000 by default.
    #[serde(default = "ten_thousand")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub max_connections: i32,
    /// Whether connections get half of the memory budget instead of 5/16. Rings then get 2/16 instead of 5/16. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub many_connections: Option<bool>,
    /// How long a stopping broker lets subscribers read the stored records. 20 by default.
    #[serde(default = "twenty")]
    #[schemars(range(min = 1, max = 600))]
    pub drain_timeout_seconds: i32,
    /// Format of the log. json by default.
    #[serde(default)]
    pub log_format: LogFormat,
    /// Minimum level of log lines. info by default.
    #[serde(default)]
    pub log_level: LogLevel,
}

impl Default for BrokerConfigSpec {
    fn default() -> Self {
        Self {
            lanes: None,
            busy_poll_microseconds: None,
            initial_mtu: None,
            mtu_upper_bound: None,
            ack_eliciting_threshold: None,
            memory_budget_bytes: None,
            catch_up_bytes_per_second: None,
            max_record_bytes: one_mebibyte(),
            max_connections: ten_thousand(),
            many_connections: None,
            drain_timeout_seconds: twenty(),
            log_format: LogFormat::default(),
            log_level: LogLevel::default(),
        }
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One JSON object a line.
    #[default]
    Json,
    /// Human-readable text.
    Text,
}

/// The minimum level of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Errors alone.
    Error,
    /// Warnings, too.
    Warn,
    /// Normal events, too.
    #[default]
    Info,
    /// Details for debugging, too.
    Debug,
    /// Everything.
    Trace,
}

fn twenty() -> i32 {
    20
}

fn ten_thousand() -> i32 {
    10_000
}

fn one_mebibyte() -> i64 {
    1 << 20
}

fn memory_budget(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(32 << 20, 1 << 40)
}

fn catch_up_rate(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(1 << 20, 64 << 30)
}

fn record(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(1 << 10, 16 << 20)
}
