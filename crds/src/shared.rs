//! Parts of a spec that more than one kind has.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::quantity::{ByteQuantity, CpuQuantity, at_least, at_most};

/// A FelixCluster in the same namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReference {
    /// Name of the FelixCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// What happens to the data when the object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeletionPolicy {
    /// The data stays, and a new object of the same name adopts it.
    #[default]
    Retain,
    /// The data is deleted, too.
    Delete,
}

/// Resource requests and limits of a container.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(request_fits("memory")).message("resources: lower requests.memory to at most limits.memory"))]
#[x_kube(validation = Rule::new(request_fits("cpu")).message("resources: lower requests.cpu to at most limits.cpu"))]
pub struct ResourceSpec {
    /// What the scheduler reserves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<ResourceAmounts>,
    /// The most that may be used. Requests must not be higher.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<ResourceAmounts>,
}

impl Default for ResourceSpec {
    fn default() -> Self {
        Self {
            requests: Some(ResourceAmounts {
                cpu: Some(CpuQuantity::new("250m")),
                memory: Some(ByteQuantity::new("512Mi")),
            }),
            limits: Some(ResourceAmounts {
                cpu: Some(CpuQuantity::new("2")),
                memory: Some(ByteQuantity::new("1Gi")),
            }),
        }
    }
}

/// Amounts of CPU and memory.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceAmounts {
    /// CPU in cores, for example 2 or 500m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<CpuQuantity>,
    /// Memory, for example 2Gi; at least 64Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new(at_least("self", "64Mi")).message(
        "memory: give a broker, a benchmark or a backup at least 64Mi"
    ))]
    pub memory: Option<ByteQuantity>,
}

/// CEL rule: the request for a resource is at most its limit.
fn request_fits(what: &str) -> String {
    format!(
        "!has(self.requests) || !has(self.limits) || !has(self.requests.{what}) || !has(self.limits.{what}) || {}",
        at_most(&format!("self.requests.{what}"), &format!("self.limits.{what}"))
    )
}
