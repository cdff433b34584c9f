//! Teams with their budgets, what their streams are charged, and the room on the brokers' volumes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A budget, or what streams are charged against it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Resources {
    /// Bytes on the brokers' volumes, with every replica.
    pub disk_bytes: u64,
    /// Bytes in the rings of memory streams, and in windows of ids.
    pub memory_bytes: u64,
    /// Shards, whatever their number of replicas.
    pub shards: u64,
}

/// The settings of one team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Team {
    /// The most that its streams may be charged together.
    pub budget: Resources,
    /// The `maxBytes` of its new streams that have no other limit of bytes.
    pub default_max_bytes: u64,
}

/// The teams of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Teams {
    /// By name. The team `shop` has the prefix `shop.`, and its members are the service accounts `shop/*`.
    pub teams: BTreeMap<String, Team>,
    /// No volume counts as larger than this. Brokers measure their file systems, which they may share with other programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_bytes: Option<u64>,
}

/// How much of a broker's volume is promised to streams.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeRoom {
    /// The broker's name. It is empty for a broker without peers.
    pub broker: String,
    /// The bytes that logs can take.
    pub usable_bytes: u64,
    /// The charges of its replicas, also of streams without a team. A stream without a limit of bytes counts as nothing.
    pub charged_bytes: u64,
}

/// The response of `GET` and `PUT /api/v1/teams`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TeamsResponse {
    /// The version of the catalogue that the teams were read from.
    pub catalogue_version: u64,
    /// The teams.
    pub spec: Teams,
    /// The charges by team. A team that `spec` lacks was removed, and its streams are locked.
    #[serde(default)]
    pub charged: BTreeMap<String, Resources>,
    /// The volumes, while there are teams.
    #[serde(default)]
    pub volumes: Vec<VolumeRoom>,
    /// The first [`MAX_SHARED_NAMES`] names that a team shares with another namespace. It is missing without teams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_names: Option<Vec<SharedName>>,
}

/// Maximum number of shared names in a response.
pub const MAX_SHARED_NAMES: usize = 100;

/// A group or a named subscription that several namespaces use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SharedName {
    /// Its stream.
    pub stream: String,
    /// Its name. A group of Kafka's clients is written `kafka:ID`.
    pub name: String,
    /// The namespaces that have used it. `(users)` stands for clients that are no service accounts.
    pub namespaces: Vec<String>,
}

/// The body of `POST /api/v1/streams/{name}/groups/{group}/reserve`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReserveName {
    /// The namespace that gets the name.
    pub namespace: String,
}

/// The body of `PUT /api/v1/teams`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PutTeams {
    /// If set, the request fails with `VersionConflict` unless the catalogue is at this version.
    pub catalogue_version: Option<u64>,
    /// All teams. The streams of a team that it leaves out are locked.
    pub spec: Teams,
}
