//! Where the pods of brokers and benchmarks may run.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{NodeAffinitySpec, PodAntiAffinitySpec};
use crate::bounds;

/// Where pods may run.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchedulingSpec {
    /// Labels that a node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::labels")]
    pub node_selector: BTreeMap<String, String>,
    /// Nodes that the pods need or prefer, as in a pod but only with matchExpressions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_affinity: Option<NodeAffinitySpec>,
    /// Pods that the brokers avoid, as in a pod. It adds to spread. Not for benchmarks or backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_anti_affinity: Option<PodAntiAffinitySpec>,
    /// Taints that the pods tolerate, as in a pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub tolerations: Vec<TolerationSpec>,
    /// PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// How several brokers are spread over nodes and zones. Condition Spread tells the result. Not for benchmarks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<SpreadSpec>,
}

/// How several brokers are spread over nodes and zones.
#[derive(KubeSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SpreadSpec {
    /// Whether each broker gets a node of its own. Required leaves a pod pending until it has one. Preferred by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<SpreadPolicy>,
    /// Whether the brokers are spread evenly over zones. Required needs three zones or more. By default the scheduler decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<SpreadPolicy>,
}

/// How strictly brokers are kept apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(description = "")]
pub enum SpreadPolicy {
    /// A pod stays pending until it can be placed so.
    Required,
    /// The scheduler places pods so if it can.
    Preferred,
    /// The pods have no such rule.
    None,
}

/// A toleration, as in a pod.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "(has(self.operator) && self.operator == 'Exists') || (has(self.key) && self.key != '')"
).message(
    "tolerations: name the key of the taint, or set operator: Exists without a key to accept every taint"
))]
#[x_kube(validation = Rule::new(
    "!has(self.operator) || self.operator == 'Equal' || !has(self.value) || self.value == ''"
).message(
    "tolerations: leave out value with operator Exists, which accepts every value"
))]
#[x_kube(validation = Rule::new(
    "!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')"
).message("tolerations: set effect: NoExecute together with tolerationSeconds, or leave out both"))]
pub struct TolerationSpec {
    /// Key of the taint. Without a key, operator Exists tolerates every taint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub key: Option<String>,
    /// Whether the taint must have this value (Equal) or only this key (Exists). Equal by default.
    #[serde(default)]
    pub operator: TolerationOperator,
    /// Value of the taint, for operator Equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,
    /// Effect of the taint. By default every effect is tolerated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,
    /// Time in seconds that a pod stays after a NoExecute taint was added. By default it stays forever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31_536_000))]
    pub toleration_seconds: Option<i64>,
}

/// How a toleration compares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TolerationOperator {
    /// Key and value are equal.
    #[default]
    Equal,
    /// The key exists.
    Exists,
}

/// Effect of the tolerated taint. By default every effect is tolerated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(description = "")]
pub enum TaintEffect {
    /// Pods are not scheduled on the node.
    NoSchedule,
    /// Pods are scheduled on other nodes if possible.
    PreferNoSchedule,
    /// Pods are evicted from the node.
    NoExecute,
}
