//! The PodDisruptionBudget of a cluster.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, LabelSelectorRequirement},
        util::intstr::IntOrString,
    },
};

use super::metadata::owned;
use crate::cluster::validated::{Evictions, ValidatedCluster};

/// The label in which the StatefulSet controller repeats the name of a pod.
const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";

/// Reads from a live budget which evictions it allows.
pub(crate) fn evictions_of(budget: Option<&PodDisruptionBudget>) -> Evictions {
    let Some(spec) = budget.and_then(|budget| budget.spec.as_ref()) else {
        return Evictions::OneAtATime;
    };
    let mut requirements = spec
        .selector
        .iter()
        .flat_map(|selector| selector.match_expressions.iter().flatten());
    let left_out =
        requirements.find(|requirement| requirement.key == POD_NAME_LABEL && requirement.operator == "NotIn");
    match (
        &spec.max_unavailable,
        left_out.and_then(|left_out| left_out.values.as_deref()),
    ) {
        (Some(IntOrString::Int(0)), None) => Evictions::Forbidden,
        (Some(IntOrString::Int(1)), Some([pod])) => Evictions::Only(pod.clone()),
        _ => Evictions::OneAtATime,
    }
}

/// The budget uses `maxUnavailable`, because `minAvailable: 1` would never let a single broker be evicted. A pod that is not
/// ready does not block the drain of its node.
pub(crate) fn disruption_budget(cluster: &ValidatedCluster, evictions: &Evictions) -> PodDisruptionBudget {
    let (max_unavailable, left_out) = match evictions {
        Evictions::OneAtATime => (1, None),
        Evictions::Forbidden => (0, None),
        // Kubernetes expects as many pods as the StatefulSet has, so the one that is not selected counts as unavailable.
        Evictions::Only(pod) => (1, Some(pod)),
    };
    let left_out = left_out.map(|pod| LabelSelectorRequirement {
        key: POD_NAME_LABEL.to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(vec![pod.clone()]),
    });
    PodDisruptionBudget {
        metadata: owned(cluster, cluster.names.broker()),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(max_unavailable)),
            selector: Some(LabelSelector {
                match_labels: Some(cluster.names.selector()),
                match_expressions: left_out.map(|requirement| vec![requirement]),
            }),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
