//! `spec.limits` of a FelixCluster: the default retention, and the limit of connections for each identity.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::quantity::optional_byte_count;

/// Limits for streams and clients.
#[derive(KubeSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LimitsSpec {
    /// The retention.bytes of durable and quorum streams that are created from now on without one, for example 10Gi; at least
    /// 1Mi. Streams that exist keep what they have.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "crate::retention::bytes")]
    pub default_retention_bytes: Option<i64>,
    /// Connections that one service account or user may have at each broker. It applies with authentication.type Token, and closes no
    /// open connection. No limit by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub connections_per_identity: Option<i32>,
}
