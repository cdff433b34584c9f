//! A cluster of several brokers, as one of them sees it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The response of `GET /api/v1/cluster`, and of the requests that change members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The id of the broker that responds.
    #[serde(default)]
    pub broker_id: String,
    /// Whether that broker is a member.
    pub state: MemberState,
    /// Why it does not serve clients, with the remedy.
    pub problem: Option<String>,
    /// The id of the catalogue's Raft leader. There is none without a majority.
    pub leader: Option<String>,
    /// The version of the catalogue that the members were read from.
    #[serde(default)]
    pub catalogue_version: u64,
    /// The feature level that all brokers support.
    #[serde(default)]
    pub level: u32,
    /// Number of quorum streams.
    #[serde(default)]
    pub quorum_streams: usize,
    /// Number of quorum shards with fewer than three in-sync replicas.
    #[serde(default, rename = "shardsShortOfCopies")]
    pub shards_under_replicated: usize,
    /// Number of quorum shards without a leader.
    #[serde(default)]
    pub shards_without_leader: usize,
    /// Number of shards that are being moved to another broker, or are about to be.
    #[serde(default)]
    pub shards_moving: usize,
    /// Number of quorum shards with a majority of their replicas in one zone. Brokers that know no zones leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards_with_zone_majority: Option<usize>,
    /// Number of quorum shards with a majority of their replicas on one node. Brokers leave it out while they cannot store nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards_with_node_majority: Option<usize>,
    /// All members, including those that are down, ordered by name.
    #[serde(default)]
    pub brokers: Vec<Member>,
}

/// How far a broker with peers has come in joining its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberState {
    /// It is not a member yet.
    Waiting,
    /// It is a member, but no majority has recorded its start yet.
    Starting,
    /// It serves clients.
    Serving,
    /// The others do not trust its data directory.
    Refused,
    /// It was removed and has no records, so it joins as a new broker at its next start.
    Removed,
    /// A state of a later version. Treat the broker as a member, so that no second cluster is bootstrapped.
    #[serde(other)]
    Unknown,
}

/// A broker that has joined the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its identity, from its data directory.
    pub id: String,
    /// Its name. On Kubernetes this is the name of its pod.
    pub name: String,
    /// Its address for clients.
    #[serde(default)]
    pub address: String,
    /// Its address for other brokers.
    #[serde(default)]
    pub peer_address: String,
    /// The zone that it runs in, if the catalogue has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The machine that it runs on, if the catalogue has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Whether it votes in the catalogue's Raft group. Otherwise it is a learner.
    pub voter: bool,
    /// Whether it is reachable and may serve its shards.
    pub up: bool,
    /// Number of shards of all classes that it leads.
    #[serde(default)]
    pub shards: usize,
    /// Number of shards whose only log is on its volume.
    pub durable_shards: usize,
    /// Number of replicas of quorum shards on its volume.
    #[serde(default, rename = "copies")]
    pub replicas: usize,
    /// Number of quorum shards that it leads.
    #[serde(default)]
    pub leaders: usize,
    /// Whether its shards are being moved to the other brokers.
    #[serde(default)]
    pub draining: bool,
    /// Whether it has neither logs nor a vote, and so can be removed.
    #[serde(default)]
    pub empty: bool,
}

impl Member {
    /// Whether records are stored on its volume.
    pub const fn has_logs(&self) -> bool {
        self.durable_shards > 0 || self.replicas > 0
    }
}

/// The body of `PUT /api/v1/cluster/brokers/{id}/zone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutZone {
    /// The name of the zone.
    pub zone: String,
}

/// The body of `PATCH /api/v1/cluster/nodes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PatchNodes {
    /// By the id of a broker, the name of its node. `None` removes the node, and other brokers keep theirs.
    pub nodes: BTreeMap<String, Option<String>>,
}

/// The response of `GET /api/v1/cluster/may-stop` and `GET /api/v1/cluster/brokers/{id}/may-stop`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MayStop {
    /// Whether the catalogue and all quorum shards keep a majority without the broker.
    pub may_stop: bool,
    /// Why not.
    pub reason: Option<String>,
}
