//! How clients reach the brokers: UDP buffers, certificates, the Service.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::{
    bounds,
    quantity::{byte_count, byte_count_schema},
};

/// Maximum number of namespaces in `tls.caNamespaces`. Each costs a request in every reconcile.
pub const MAX_CA_NAMESPACES: usize = 64;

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
#[x_kube(validation = Rule::new("has(self.managed) || has(self.secretName) || (has(self.caNamespaces) && size(self.caNamespaces) > 0)").message(
    "tls: add `managed: {}` for certificates from the operator's CA, or secretName for your own"
))]
pub struct TlsSpec {
    /// The operator creates a CA for this cluster and renews the server certificate. Write `managed: {}`. Peers and the
    /// admin API use that certificate also with secretName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed: Option<ManagedTls>,
    /// A Secret of this namespace with your own certificate for clients: tls.crt, tls.key and optionally ca.crt. It must have
    /// extraNames and external.names, or NAME.NAMESPACE.svc if there are none. Adding or removing the field restarts the brokers; a
    /// renewal does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')")
        .message("tls.secretName: write the name of a Secret in this namespace, in lower case"))]
    pub secret_name: Option<String>,
    /// Other namespaces in which the operator keeps a copy of the ConfigMap NAME-ca. It needs the right to write there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_CA_NAMESPACES), inner(length(min = 1, max = 63)))]
    #[x_kube(validation = Rule::new("self.all(n, n.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'))")
        .message("tls.caNamespaces: write names of namespaces, in lower case and without wildcards"))]
    pub ca_namespaces: Vec<String>,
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
            secret_name: None,
            ca_namespaces: Vec::new(),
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
