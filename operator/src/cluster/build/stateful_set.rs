//! Builds the StatefulSet of the brokers.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        apps::v1::{
            StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
            StatefulSetUpdateStrategy,
        },
        core::v1::PodTemplateSpec,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};

use super::{
    claims::{self, ClaimTemplate},
    metadata::owned,
};
use crate::cluster::validated::ValidatedCluster;

/// The pod template for the StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Template {
    /// The template itself.
    pub(crate) pod: PodTemplateSpec,
    /// Annotations for the StatefulSet that record the generation and the hashes behind the template.
    pub(crate) origin: BTreeMap<String, String>,
    /// How it relates to the one that the StatefulSet has.
    pub(crate) change: Change,
}

/// How the wanted template relates to the one that the StatefulSet has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// It is the same.
    Nothing,
    /// It differs because the spec has changed, or there is no StatefulSet.
    Wanted,
    /// It differs only because this operator renders it differently, so the StatefulSet keeps its template.
    Postponed,
}

/// Pods start in parallel, because brokers need each other to become ready. Only the operator restarts them, and the claims are
/// always retained.
pub(super) fn stateful_set(
    cluster: &ValidatedCluster,
    claims: &ClaimTemplate,
    pods: Template,
) -> StatefulSet {
    let mut metadata = owned(cluster, cluster.names.broker());
    metadata.annotations = Some(pods.origin);
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(cluster.replicas),
            service_name: Some(cluster.names.headless_service()),
            selector: LabelSelector {
                match_labels: Some(cluster.names.selector()),
                ..LabelSelector::default()
            },
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            persistent_volume_claim_retention_policy: Some(StatefulSetPersistentVolumeClaimRetentionPolicy {
                when_deleted: Some("Retain".to_owned()),
                when_scaled: Some("Retain".to_owned()),
            }),
            template: pods.pod,
            volume_claim_templates: Some(vec![claims::template(cluster, claims)]),
            ..StatefulSetSpec::default()
        }),
        status: None,
    }
}
