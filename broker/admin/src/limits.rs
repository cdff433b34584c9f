//! The limits that hold for a whole cluster, and the request that sets them.

use serde::{Deserialize, Serialize};

/// The limits of a cluster. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Limits {
    /// The `retention.bytes` of durable and quorum streams that are created without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_retention_bytes: Option<u64>,
    /// Maximum number of connections of one identity at each broker, while clients need tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_identity: Option<u32>,
}

/// The response of `GET` and `PUT /api/v1/limits`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LimitsResponse {
    /// The version of the catalogue that the limits were read from.
    pub catalogue_version: u64,
    /// The limits.
    pub spec: Limits,
}

/// The body of `PUT /api/v1/limits`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PutLimits {
    /// If set, the request fails with `VersionConflict` unless the catalogue is at this version.
    pub catalogue_version: Option<u64>,
    /// All limits. Those that it leaves out are lifted.
    pub spec: Limits,
}
