//! What a broker reports about itself: identity, version, socket buffers and the health of its logs.

use serde::{Deserialize, Serialize};

use crate::{Limits, Mode};

/// The response of `GET /api/v1/broker`. It can be read from a broker of any release, so that the caller learns its version. For that
/// reason, only the first three fields are required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BrokerInfo {
    /// The cluster that its data directory belongs to.
    pub cluster_id: String,
    /// Its identity, from its data directory.
    pub broker_id: String,
    /// Its version.
    pub version: String,
    /// Seconds since it started.
    #[serde(default)]
    pub uptime_seconds: u64,
    /// The version of the catalogue that it has.
    #[serde(default)]
    pub catalogue_version: u64,
    /// Whether clients need tokens.
    pub authentication: Option<Mode>,
    /// The limits of its cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<Limits>,
    /// The buffers of its UDP sockets.
    #[serde(default)]
    pub udp_buffers: UdpBuffers,
    /// The health of its logs, as numbers of shards. `None` until it has a durable stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage<u64>>,
    /// While its volume is full, the stream that takes most of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub largest_stream: Option<String>,
    /// The SHA-256 of each CA that it accepts from peers. `None` from a broker without peers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_cas: Option<Vec<String>>,
    /// The release that its stored formats need, such as `0.7.0`. No rollback below it is possible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finalized_release: Option<String>,
    /// The sorted names of the connected peers to which it sends records over UDP, because TCP has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers_over_udp: Vec<String>,
}

/// The two buffers of a UDP socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UdpBuffers {
    /// `SO_RCVBUF`.
    pub receive: UdpBuffer,
    /// `SO_SNDBUF`.
    pub send: UdpBuffer,
}

/// The size of one socket buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UdpBuffer {
    /// What the broker requested.
    pub asked_bytes: u64,
    /// What the kernel granted.
    pub granted_bytes: u64,
}

/// The health of logs. `Shards` is a count for a broker, and a list of shard numbers for a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Storage<Shards: Default + PartialEq> {
    /// Whether records are rejected because the volume is full.
    pub full: bool,
    /// Shards where a write or a sync has failed.
    pub failed_shards: Shards,
    /// Shards whose logs could not be opened.
    pub unreadable_shards: Shards,
    /// Shards with damaged records.
    pub damaged_shards: Shards,
    /// Shards that refuse records because they have reached `maxBytes`. Only a stream reports them.
    #[serde(skip_serializing_if = "crate::stream::is_default")]
    pub full_shards: Shards,
}
