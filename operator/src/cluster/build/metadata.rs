//! Metadata that the objects of a cluster share.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::cluster::validated::ValidatedCluster;

/// Metadata of an object that is deleted with the FelixCluster.
pub(super) fn owned(cluster: &ValidatedCluster, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.names.namespace().to_owned()),
        labels: Some(with_common(cluster, cluster.names.labels())),
        owner_references: Some(vec![cluster.owner.clone()]),
        ..ObjectMeta::default()
    }
}

/// Metadata of an object that outlives the FelixCluster: it has no owner reference, and carries the cluster's ID.
pub(super) fn retained(cluster: &ValidatedCluster, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(cluster.names.namespace().to_owned()),
        labels: Some(with_common(
            cluster,
            cluster.names.retained_labels(&cluster.cluster_id),
        )),
        ..ObjectMeta::default()
    }
}

/// Adds `spec.commonLabels` to these labels.
pub(super) fn with_common(
    cluster: &ValidatedCluster,
    labels: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = cluster.common_labels.clone();
    all.extend(labels);
    all
}
