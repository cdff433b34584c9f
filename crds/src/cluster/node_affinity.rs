//! The node affinity of broker pods: a bounded subset of core/v1 NodeAffinity.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The nodes that pods need or prefer, as in a pod's `affinity.nodeAffinity`, but by labels alone.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeAffinitySpec {
    /// The pods run only on these nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_during_scheduling_ignored_during_execution: Option<NodeSelectorSpec>,
    /// The pods prefer these nodes: those with the highest sum of weights come first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub preferred_during_scheduling_ignored_during_execution: Vec<PreferredNodesSpec>,
}

/// The nodes that pods need.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeSelectorSpec {
    /// A node must match one of these terms.
    #[schemars(length(min = 1, max = 8))]
    pub node_selector_terms: Vec<NodeSelectorTermSpec>,
}

/// Nodes that pods prefer.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferredNodesSpec {
    /// Weight of this preference.
    #[schemars(range(min = 1, max = 100))]
    pub weight: i32,
    /// The preferred nodes.
    pub preference: NodeSelectorTermSpec,
}

/// Nodes by their labels.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeSelectorTermSpec {
    /// A node must match all of these expressions.
    #[schemars(length(min = 1, max = 8))]
    pub match_expressions: Vec<NodeRequirementSpec>,
}

/// A requirement on a label of a node.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new(
    "self.operator in ['In', 'NotIn'] ? has(self.values) && size(self.values) > 0 : \
     self.operator in ['Gt', 'Lt'] ? has(self.values) && size(self.values) == 1 && self.values[0].matches('^[0-9]+$') : \
     !has(self.values) || size(self.values) == 0"
).message(
    "values: give In and NotIn at least one value, Gt and Lt one whole number, Exists and DoesNotExist none"
))]
pub struct NodeRequirementSpec {
    /// Key of the label, for example topology.kubernetes.io/zone.
    #[schemars(length(min = 1, max = 317))]
    #[x_kube(validation = Rule::new(
        "self.matches(r'^([a-z0-9]([a-z0-9.-]*[a-z0-9])?/)?[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$')"
    ).message("key: write the key of a label, for example topology.kubernetes.io/zone"))]
    pub key: String,
    /// How the label is compared with the values.
    pub operator: NodeOperator,
    /// Values of the label: one or more for In and NotIn, one whole number for Gt and Lt, none for Exists and
    /// DoesNotExist.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 63)))]
    #[x_kube(validation = Rule::new("self.all(v, v.matches(r'^([A-Za-z0-9]([A-Za-z0-9_.-]*[A-Za-z0-9])?)?$'))").message(
        "values: write values of labels: letters, digits, '-', '_' and '.', with a letter or digit at both ends"
    ))]
    pub values: Vec<String>,
}

/// How a label of a node is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NodeOperator {
    /// The label has one of the values.
    In,
    /// The label has none of the values, or is absent.
    NotIn,
    /// The label exists.
    Exists,
    /// The label is absent.
    DoesNotExist,
    /// The label is a larger number.
    Gt,
    /// The label is a smaller number.
    Lt,
}
