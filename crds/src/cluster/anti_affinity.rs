//! The pod anti-affinity of broker pods: a bounded subset of core/v1 PodAntiAffinity.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::LabelSelectorSpec;

/// The pods that brokers avoid, as in a pod's `affinity.podAntiAffinity`.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodAntiAffinitySpec {
    /// A broker stays pending rather than run beside these pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub required_during_scheduling_ignored_during_execution: Vec<PodTermSpec>,
    /// A broker avoids these pods if it can.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub preferred_during_scheduling_ignored_during_execution: Vec<WeightedPodTermSpec>,
}

/// Pods that a broker avoids if it can.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WeightedPodTermSpec {
    /// Weight of this preference. That of spread.nodes is 100.
    #[schemars(range(min = 1, max = 100))]
    pub weight: i32,
    /// The pods to avoid.
    pub pod_affinity_term: PodTermSpec,
}

/// Pods by their labels, and how far to stay from them.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodTermSpec {
    /// The labels of the pods.
    pub label_selector: LabelSelectorSpec,
    /// Their namespaces. Without this and namespaceSelector, that of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 63)))]
    pub namespaces: Vec<String>,
    /// More namespaces, by their labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_selector: Option<LabelSelectorSpec>,
    /// The label of nodes whose value must differ, for example kubernetes.io/hostname.
    #[schemars(length(min = 1, max = 317))]
    pub topology_key: String,
}
