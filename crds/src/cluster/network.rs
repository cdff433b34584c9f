//! How clients reach the brokers: UDP buffers, certificates, the Service.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::{
    bounds,
    quantity::{byte_count, byte_count_schema},
};

/// The UDP socket buffer sizes that a broker requests, in bytes.
///
/// There is no field for sysctls: no pod can raise net.core.rmem_max. The node must be tuned.
#[derive(KubeSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UdpBufferSpec {
    /// Receive buffer in bytes. 8 MiB by default.
    #[serde(default = "eight_mebibytes", deserialize_with = "byte_count")]
    #[schemars(schema_with = "buffer")]
    pub receive_bytes: i64,
    /// Send buffer in bytes. 8 MiB by default.
    #[serde(default = "eight_mebibytes", deserialize_with = "byte_count")]
    #[schemars(schema_with = "buffer")]
    pub send_bytes: i64,
}

impl Default for UdpBufferSpec {
    fn default() -> Self {
        Self {
            receive_bytes: eight_mebibytes(),
            send_bytes: eight_mebibytes(),
        }
    }
}

/// Where the certificates of a cluster come from, and which names they carry.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.managed)").message(
    "tls: add `managed: {}`; certificates from a CA that the operator keeps are the only source for now"
))]
pub struct TlsSpec {
    /// The operator creates a CA for this cluster and renews the server certificate. Write `managed: {}`; there is no
    /// other source of certificates yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed: Option<ManagedTls>,
    /// Additional DNS names (also with a leading `*.`) and IP addresses for the server certificate, beside those of
    /// the Services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = Rule::new(
        "self.all(n, n.matches(r'^([*][.])?[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?$') || n.matches('^[0-9a-fA-F:.]+$'))"
    ).message("tls.extraNames: write DNS names (a leading '*.' is allowed) or IP addresses"))]
    pub extra_names: Vec<String>,
}

impl Default for TlsSpec {
    fn default() -> Self {
        Self {
            managed: Some(ManagedTls {}),
            extra_names: Vec::new(),
        }
    }
}

/// Certificates from the operator's own CA for this cluster. It has no settings yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ManagedTls {}

/// The Service that clients connect to.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientServiceSpec {
    /// Additional labels. They cannot replace those of the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::labels")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::annotations")]
    pub annotations: BTreeMap<String, String>,
}

fn eight_mebibytes() -> i64 {
    8 << 20
}

fn buffer(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(64 << 10, 1 << 30)
}
