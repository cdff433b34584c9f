//! Builds the volume claim template of the brokers' StatefulSet.

use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements},
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};

use crate::{
    cluster::{validated::ValidatedCluster, volumes::claim_annotations},
    k8s::names::{CLAIM_TEMPLATE, REQUESTED_STORAGE},
};

/// The text before the class in the annotation `felix.dev/requested-storage`.
pub(crate) const CLASS_MARK: &str = " class=";

/// The size and the class of a claim template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClaimTemplate {
    /// In canonical spelling.
    pub(crate) size: String,
    pub(crate) class: Option<String>,
}

impl ClaimTemplate {
    /// The template that the current spec asks for.
    pub(crate) fn wanted(cluster: &ValidatedCluster) -> Self {
        Self {
            size: cluster.storage.size.clone(),
            class: cluster.storage.class.clone(),
        }
    }
}

/// The value of the annotation that records which size and class a claim was created with.
pub(crate) fn requested_text(template: &ClaimTemplate) -> String {
    match &template.class {
        Some(class) => format!("size={}{CLASS_MARK}{class:?}", template.size),
        None => format!("size={}", template.size),
    }
}

/// An absent class stays absent: the API server then puts in the default one, if there is one.
pub(super) fn template(cluster: &ValidatedCluster, claims: &ClaimTemplate) -> PersistentVolumeClaim {
    let size = [("storage".to_owned(), Quantity(claims.size.clone()))];
    let mut annotations = claim_annotations::with_record(&cluster.claim_annotations.in_template);
    annotations.insert(REQUESTED_STORAGE.to_owned(), requested_text(claims));
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(CLAIM_TEMPLATE.to_owned()),
            labels: Some(cluster.names.retained_labels(&cluster.cluster_id)),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: claims.class.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(size.into_iter().collect()),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }
}
