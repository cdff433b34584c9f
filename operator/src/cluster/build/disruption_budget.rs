//! The PodDisruptionBudget of a cluster.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};

use super::metadata::owned;
use crate::cluster::{disruption::Evictions, validate::ValidatedCluster};

/// What a budget allows.
pub(crate) fn evictions_of(budget: Option<&PodDisruptionBudget>) -> Evictions {
    let most = budget.and_then(|budget| budget.spec.as_ref()?.max_unavailable.as_ref());
    if most == Some(&IntOrString::Int(0)) {
        Evictions::Forbidden
    } else {
        Evictions::OneAtATime
    }
}

/// A maximum, because a minimum of one would never let a single broker go. One that is not ready does not keep its own node from
/// being drained.
pub(crate) fn disruption_budget(cluster: &ValidatedCluster, evictions: Evictions) -> PodDisruptionBudget {
    let most = match evictions {
        Evictions::OneAtATime => 1,
        Evictions::Forbidden => 0,
    };
    PodDisruptionBudget {
        metadata: owned(cluster, cluster.names.broker()),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(most)),
            selector: Some(LabelSelector {
                match_labels: Some(cluster.names.selector()),
                ..LabelSelector::default()
            }),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
