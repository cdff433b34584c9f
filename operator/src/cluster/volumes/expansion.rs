//! Volume expansion: raises the request of bound claims that are smaller than `spec.storage.size`.
//!
//! A claim is never deleted for its size, and never requests less than its volume has. Its request is lowered again if the size
//! in the spec was reverted before the storage expanded the volume, for example because it refuses. The StorageClass says whether
//! a volume can be expanded. If the operator is not allowed to read that, the API server's response does.

mod progress;

use felix_crds::{ByteQuantity, FelixCluster, Reason};
use k8s_openapi::{
    api::{core::v1::PersistentVolumeClaim, storage::v1::StorageClass},
    apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry,
};
use kube::{Api, ResourceExt};
use serde_json::json;

pub(crate) use self::progress::{Expansion, expands_at_restart};
use super::storage::{STORAGE_BOUND, is_bound, is_terminating};
use crate::{
    cluster::{observed::Workload, validated::ValidatedCluster},
    k8s::{
        api_error::{is_forbidden, is_invalid, is_not_found, message},
        apply::merge_patch,
        names::FIELD_MANAGER,
    },
    runtime::context::Context,
};

/// The size of a claim, compared with the spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    /// It is large enough, or has no volume yet.
    Enough,
    /// The claim requests enough, but its volume has not been expanded yet.
    UnderWay {
        /// The size of the volume, in bytes.
        has: i64,
    },
    /// The claim must request more.
    Short {
        /// The size of the volume, in bytes.
        has: i64,
    },
}

/// Why a claim cannot be expanded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The name of the claim.
    pub(crate) claim: String,
    /// The cause and the remedy.
    pub(crate) why: String,
}

/// Compares the capacity and the request of a claim with the wanted size.
pub(crate) fn size(claim: &PersistentVolumeClaim, wanted: i64) -> Size {
    let Some(has) = capacity(claim).filter(|has| *has < wanted && is_bound(claim) && !is_terminating(claim))
    else {
        return Size::Enough;
    };
    if requested(claim).is_some_and(|asked| asked >= wanted) {
        Size::UnderWay { has }
    } else {
        Size::Short { has }
    }
}

/// The lower request in bytes for a claim whose pending expansion is no longer wanted. Kubernetes accepts nothing below the
/// volume's size plus one byte.
fn reverted_size(claim: &PersistentVolumeClaim, wanted: i64) -> Option<i64> {
    if !is_bound(claim) || is_terminating(claim) {
        return None;
    }
    let has = capacity(claim)?;
    let least = wanted.max(has.saturating_add(1));
    (requested(claim)? > least).then_some(least)
}

/// The record of the last change of a claim's request, if the operator has made it. Otherwise the expansion is somebody else's.
fn request_of_operator(claim: &PersistentVolumeClaim) -> Option<&ManagedFieldsEntry> {
    claim.managed_fields().iter().find(|entry| {
        entry.manager.as_deref() == Some(FIELD_MANAGER)
            && json!(entry.fields_v1)
                .pointer("/f:spec/f:resources/f:requests/f:storage")
                .is_some()
    })
}

/// The size of a claim's volume, in bytes.
pub(crate) fn capacity(claim: &PersistentVolumeClaim) -> Option<i64> {
    let amounts = claim.status.as_ref()?.capacity.as_ref()?;
    bytes(&amounts.get("storage")?.0)
}

/// The size that a claim requests, in bytes.
fn requested(claim: &PersistentVolumeClaim) -> Option<i64> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    bytes(&requests.get("storage")?.0)
}

fn bytes(quantity: &str) -> Option<i64> {
    ByteQuantity::new(quantity).bytes().ok()
}

/// Requests the size of the spec in the claims of `workload`, and updates them to the stored versions. A request that the API
/// server has refused is not repeated until the spec changes.
pub(crate) async fn expand(
    context: &Context,
    cluster: &ValidatedCluster,
    workload: &mut Workload,
    refused_before: bool,
) -> Result<Vec<Refusal>, kube::Error> {
    let names: Vec<String> = (0..cluster.replicas).map(|n| cluster.names.claim(n)).collect();
    let mut refusals = Vec::new();
    for claim in &mut workload.claims {
        if request_of_operator(claim).is_some()
            && let Some(least) = reverted_size(claim, cluster.storage.size_bytes)
        {
            let size = ByteQuantity::new(least.to_string()).canonical();
            match patch_size(context, claim, &size.unwrap_or_else(|_| least.to_string())).await? {
                Ok(asked) => *claim = asked,
                Err(why) => {
                    tracing::warn!(claim = %claim.name_any(), why, "the requested size of a claim could not be lowered again")
                }
            }
        }
        let short = matches!(size(claim, cluster.storage.size_bytes), Size::Short { .. });
        if !short || !names.contains(&claim.name_any()) {
            continue;
        }
        match expand_claim(context, claim, &cluster.storage.size, refused_before).await? {
            Ok(asked) => *claim = asked,
            Err(why) => refusals.push(Refusal {
                claim: claim.name_any(),
                why,
            }),
        }
    }
    Ok(refusals)
}

/// Whether the API server has refused for this generation of the spec.
pub(crate) fn refused_before(cluster: &FelixCluster) -> bool {
    let generation = cluster.metadata.generation.unwrap_or_default();
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| {
        condition.kind == STORAGE_BOUND
            && condition.has_reason(Reason::CannotGrow)
            && condition.observed_generation == generation
    })
}

async fn expand_claim(
    context: &Context,
    claim: &PersistentVolumeClaim,
    size: &str,
    refused_before: bool,
) -> Result<Result<PersistentVolumeClaim, String>, kube::Error> {
    let name = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.storage_class_name.clone())
        .unwrap_or_default();
    if name.is_empty() {
        return Ok(Err(
            "a volume without a StorageClass cannot be expanded".to_owned()
        ));
    }
    match class(context, &name).await? {
        Class::Missing => Ok(Err(format!(
            "its StorageClass {name:?} does not exist any more: create it again"
        ))),
        Class::Found(class) if class.allow_volume_expansion != Some(true) => Ok(Err(format!(
            "its StorageClass {name:?} does not allow it: if its driver can expand volumes, set allowVolumeExpansion: true there"
        ))),
        Class::Found(_) => patch_size(context, claim, size).await,
        // The operator is not allowed to read classes here, so it cannot see whether the class has changed.
        Class::Hidden if refused_before => Ok(Err(format!(
            "the API server has refused it: set allowVolumeExpansion: true in its StorageClass {name:?} if its driver can expand \
             volumes, and check the quotas. Then raise spec.storage.size a little, because the operator tries again only after a \
             change of the spec"
        ))),
        Class::Hidden => patch_size(context, claim, size).await,
    }
}

/// The result of reading a StorageClass.
pub(crate) enum Class {
    /// It exists.
    Found(Box<StorageClass>),
    /// It does not exist.
    Missing,
    /// The operator is not allowed to read it. StorageClasses are cluster-scoped, and the operator may have only Roles.
    Hidden,
}

/// Reads a storage class.
pub(crate) async fn class(context: &Context, name: &str) -> Result<Class, kube::Error> {
    match Api::<StorageClass>::all(context.client.clone()).get(name).await {
        Ok(class) => Ok(Class::Found(Box::new(class))),
        Err(error) if is_not_found(&error) => Ok(Class::Missing),
        Err(error) if is_forbidden(&error) => Ok(Class::Hidden),
        Err(error) => Err(error),
    }
}

/// Patches the request of a claim, unless the claim has changed since it was read.
async fn patch_size(
    context: &Context,
    claim: &PersistentVolumeClaim,
    size: &str,
) -> Result<Result<PersistentVolumeClaim, String>, kube::Error> {
    let body = json!({
        "metadata": { "uid": claim.uid(), "resourceVersion": claim.resource_version() },
        "spec": { "resources": { "requests": { "storage": size } } },
    });
    tracing::info!(claim = %claim.name_any(), size, "asking for another size of a volume");
    let api: Api<PersistentVolumeClaim> = context.api(&claim.namespace().unwrap_or_default());
    match merge_patch(&api, &claim.name_any(), &body).await {
        Ok(asked) => Ok(Ok(asked)),
        Err(error) if is_forbidden(&error) || is_invalid(&error) => {
            Ok(Err(format!("the API server refuses it: {}", message(&error))))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(phase: &str, asked: &str, has: &str) -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": { "name": "data-demo-broker-0" },
            "spec": { "resources": { "requests": { "storage": asked } } },
            "status": { "phase": phase, "capacity": { "storage": has } },
        }))
        .unwrap()
    }

    #[test]
    fn only_a_bound_volume_that_is_too_small_is_asked_to_expand_and_only_once() {
        let gibibyte = 1 << 30;
        let size = |claim: &PersistentVolumeClaim| size(claim, 2 * gibibyte);
        assert_eq!(size(&claim("Bound", "1Gi", "1Gi")), Size::Short { has: gibibyte });
        assert_eq!(
            size(&claim("Bound", "2Gi", "1Gi")),
            Size::UnderWay { has: gibibyte }
        );
        assert_eq!(size(&claim("Bound", "2Gi", "2Gi")), Size::Enough);
        // A volume may be larger than requested. It is never asked to shrink.
        assert_eq!(size(&claim("Bound", "1Gi", "3Gi")), Size::Enough);
        assert_eq!(size(&claim("Bound", "3Gi", "3Gi")), Size::Enough);
        assert_eq!(size(&claim("Pending", "1Gi", "1Gi")), Size::Enough);
        // The storage refuses, and the size in the spec is reverted.
        for (asked, has, wanted, instead) in [
            ("9Gi", "1Gi", gibibyte, Some(gibibyte + 1)),
            ("9Gi", "1Gi", 2 * gibibyte, Some(2 * gibibyte)),
            ("2Gi", "1Gi", 2 * gibibyte, None),
            ("1073741825", "1Gi", gibibyte, None),
            ("9Gi", "9Gi", gibibyte, None),
        ] {
            assert_eq!(
                reverted_size(&claim("Bound", asked, has), wanted),
                instead,
                "{asked} {has}"
            );
        }
        let mut terminating = claim("Bound", "1Gi", "1Gi");
        terminating.metadata.deletion_timestamp =
            Some(serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap());
        assert_eq!(size(&terminating), Size::Enough);
    }
}
