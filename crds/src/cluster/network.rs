//! How clients reach the brokers: UDP buffers, certificates, the Service.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::{
    bounds,
    quantity::{ByteQuantity, byte_count_schema},
};

/// Maximum number of namespaces in `tls.caNamespaces`. Each costs a request in every reconcile.
pub const MAX_CA_NAMESPACES: usize = 64;

/// What a broker requests for a UDP buffer whose size is not in the spec.
const DEFAULT_BUFFER_BYTES: i32 = 8 << 20;

/// The UDP socket buffer sizes that a broker requests, in bytes.
///
/// There is no field for sysctls: no pod can raise net.core.rmem_max. The node must be tuned.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UdpBufferSpec {
    /// Receive buffer in bytes. Without it, a broker takes what the node grants, up to 8 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "buffer")]
    pub receive_bytes: Option<IntOrString>,
    /// Send buffer in bytes. Without it, a broker takes what the node grants, up to 8 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "buffer")]
    pub send_bytes: Option<IntOrString>,
}

impl UdpBufferSpec {
    /// The sizes that the user has asked for, to receive and to send, in bytes.
    pub fn asked(&self) -> [Option<i64>; 2] {
        [&self.receive_bytes, &self.send_bytes].map(|size| match size.as_ref()? {
            IntOrString::Int(bytes) => Some(i64::from(*bytes)),
            IntOrString::String(text) => ByteQuantity::new(text).bytes().ok(),
        })
    }

    /// The sizes that a broker requests from the kernel, to receive and to send, in bytes.
    pub fn requested(&self) -> [i64; 2] {
        self.asked()
            .map(|size| size.unwrap_or_else(|| DEFAULT_BUFFER_BYTES.into()))
    }

    /// Whether it is spelled like the default that the API server has stored in the objects of releases before 0.8.0.
    pub fn is_former_default(&self) -> bool {
        let default = Some(IntOrString::Int(DEFAULT_BUFFER_BYTES));
        self.receive_bytes == default && self.send_bytes == default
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

fn buffer(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(64 << 10, 1 << 30)
}
