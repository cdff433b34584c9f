//! Decides how to change the class or size of a cluster's claims. The StatefulSet creates them, and its claim template is
//! immutable. Pure.
//!
//! A bound claim is never recreated (see `expansion.rs` for its size), nor is one with a data source or a named volume. Claims that
//! were never bound are recreated when class or size is corrected: the StatefulSet is orphaned first (its pods stay), then the
//! unbound claims are deleted, then the StatefulSet is recreated. If all claims are bound it is recreated too, so that later
//! claims get the new class and size. Each step is decided from the live objects, so it may be interrupted anywhere.

use felix_crds::{ByteQuantity, Reason};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{PersistentVolumeClaim, VolumeResourceRequirements},
};
use kube::ResourceExt;

use crate::{
    cluster::{
        build::{CLASS_MARK, ClaimTemplate, requested_text},
        observed::{Observed, Workload},
        restarts::{restart::is_ready, template::is_reproducible},
        validated::{StorageRequest, ValidatedCluster},
    },
    k8s::names::{CLUSTER_ID_LABEL, REQUESTED_STORAGE},
};

/// The condition that says whether every broker has its volume.
pub(crate) const STORAGE_BOUND: &str = "StorageBound";

/// What must be done before the StatefulSet can be applied.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Correction {
    /// Delete the StatefulSet and leave its pods: its claim template is wrong.
    Orphan,
    /// Delete these claims without a volume, and the pods that wait for them.
    DeleteUnbound(Vec<PersistentVolumeClaim>),
    /// Wait for claims that are being deleted.
    Wait(String),
    /// Claims of another cluster have our names; a person must decide.
    Foreign(String),
}

/// The claim template to apply the StatefulSet with, or what must be done first.
pub(crate) fn plan_for(observed: &Observed, cluster: &ValidatedCluster) -> Result<ClaimTemplate, Correction> {
    let live = plan(cluster, &observed.workload)?;
    let wanted = ClaimTemplate::wanted(cluster);
    let claims = &observed.workload.claims;
    let stays = |name: String| {
        claims
            .iter()
            .any(|claim| claim.name_any() == name && !is_terminating(claim))
    };
    let needs_claim = !(0..cluster.replicas)
        .map(|ordinal| cluster.names.claim(ordinal))
        .all(stays);
    let mut conditions = observed
        .cluster
        .status
        .iter()
        .flat_map(|status| &status.conditions);
    let cannot_expand = conditions.any(|c| c.kind == STORAGE_BOUND && c.has_reason(Reason::CannotGrow));
    // A new StatefulSet may restart the brokers. Only a volume of the wrong class is worth that, or a small one that cannot expand.
    let is_due = if live.class == wanted.class {
        live != wanted && needs_claim && (cannot_expand || is_reproducible(observed, cluster))
    } else {
        needs_claim || is_reproducible(observed, cluster)
    };
    // A webhook that rewrites the claim template would do so again.
    if is_due && made_for(&observed.workload) != Some(&requested_text(&wanted)) {
        return Err(Correction::Orphan);
    }
    // A provisioner or an admission policy may need the annotations when a claim is created.
    let annotations = &cluster.claim_annotations;
    if annotations.in_template != annotations.wanted
        && needs_claim
        && (claims.is_empty() || is_reproducible(observed, cluster))
    {
        return Err(Correction::Orphan);
    }
    Ok(live)
}

/// The size and class that the operator requested when it created the StatefulSet.
fn made_for(workload: &Workload) -> Option<&String> {
    let templates = workload
        .stateful_set
        .as_ref()?
        .spec
        .as_ref()?
        .volume_claim_templates
        .as_ref()?;
    templates.first()?.annotations().get(REQUESTED_STORAGE)
}

/// The part of [`plan_for`] that depends only on the existing claims.
fn plan(cluster: &ValidatedCluster, workload: &Workload) -> Result<ClaimTemplate, Correction> {
    let wanted = ClaimTemplate::wanted(cluster);
    if let Some(message) = foreign(cluster, workload) {
        return Err(Correction::Foreign(message));
    }
    let unbound = |claim: &&PersistentVolumeClaim| !is_bound(claim);
    if let Some(live) = workload.stateful_set.as_ref().and_then(template_of) {
        let has_unbound = workload.claims.is_empty() || workload.claims.iter().any(|claim| unbound(&claim));
        let same = live == wanted;
        return if same || !has_unbound {
            Ok(live)
        } else {
            Err(Correction::Orphan)
        };
    }
    // A deleted claim that a running broker uses stays until the pod is deleted.
    let is_used = |claim: &PersistentVolumeClaim| {
        let ordinals = workload.pods.iter().filter(|pod| is_ready(pod));
        let mut ordinals = ordinals.filter_map(|pod| cluster.names.ordinal(&pod.name_any()));
        ordinals.any(|ordinal| cluster.names.claim(ordinal) == claim.name_any())
    };
    if let Some(terminating) = workload
        .claims
        .iter()
        .find(|claim| is_terminating(claim) && !is_used(claim))
    {
        return Err(Correction::Wait(format!(
            "claim {} is being deleted",
            terminating.name_any()
        )));
    }
    let wrong: Vec<_> = workload
        .claims
        .iter()
        .filter(unbound)
        .filter(|claim| is_wrong(claim, &wanted))
        .cloned()
        .collect();
    if wrong.is_empty() {
        Ok(wanted)
    } else {
        Err(Correction::DeleteUnbound(wrong))
    }
}

/// Whether a claim is bound to a volume.
pub(crate) fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Bound")
        || claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some())
}

/// Whether a claim is being deleted. It disappears with its pod.
pub(crate) fn is_terminating(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some()
}

/// Whether the volume of a claim no longer exists. The claim still names it.
pub(crate) fn is_lost(claim: &PersistentVolumeClaim) -> bool {
    claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost")
}

/// A message if a bound claim has another class than the spec.
pub(crate) fn other_class(claim: &PersistentVolumeClaim, wanted: &StorageRequest) -> Option<String> {
    let has = claim.spec.as_ref()?.storage_class_name.as_ref();
    let class = wanted.class.as_ref().filter(|class| has != Some(*class))?;
    let has = has.map(String::as_str).unwrap_or_default();
    Some(format!(
        "it keeps class {has:?}, because spec.storage.className {class:?} is for new volumes only"
    ))
}

/// A message if a claim belongs to another cluster.
pub(crate) fn foreign(cluster: &ValidatedCluster, workload: &Workload) -> Option<String> {
    let other = |claim: &&PersistentVolumeClaim| {
        claim
            .labels()
            .get(CLUSTER_ID_LABEL)
            .is_some_and(|id| *id != cluster.cluster_id)
    };
    let claim = workload.claims.iter().find(other)?;
    Some(format!(
        "claim {} belongs to the cluster with the id {}, this one has {}: to use its data, delete this FelixCluster, then \
         the Secret {} (its CA), and apply the FelixCluster again; to give the data up, delete the claim",
        claim.name_any(),
        claim.labels().get(CLUSTER_ID_LABEL).map_or("", String::as_str),
        cluster.cluster_id,
        cluster.names.ca(),
    ))
}

fn template_of(stateful_set: &StatefulSet) -> Option<ClaimTemplate> {
    let template = stateful_set
        .spec
        .as_ref()?
        .volume_claim_templates
        .as_ref()?
        .first()?;
    let spec = template.spec.as_ref()?;
    Some(ClaimTemplate {
        size: size_of(spec.resources.as_ref())?,
        class: spec.storage_class_name.clone(),
    })
}

/// The requested size, in canonical spelling.
fn size_of(resources: Option<&VolumeResourceRequirements>) -> Option<String> {
    let size = resources?.requests.as_ref()?.get("storage")?;
    let canonical = ByteQuantity::new(size.0.clone()).canonical();
    Some(canonical.unwrap_or_else(|_| size.0.clone()))
}

/// Whether an unbound claim may be recreated: the StatefulSet created it, empty, for another class or size than is
/// wanted, and it still requests that. The annotation alone does not suffice: it is unchanged when a volume is expanded, and
/// a claim that is filled from a volume snapshot may have it too.
fn is_wrong(claim: &PersistentVolumeClaim, wanted: &ClaimTemplate) -> bool {
    let Some(made_for) = claim.annotations().get(REQUESTED_STORAGE) else {
        return false;
    };
    !is_filled_by_others(claim) && *made_for != requested_text(wanted) && !asks_for(claim, made_for, wanted)
}

/// Whether a claim names a data source, a selector or a volume.
fn is_filled_by_others(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.as_ref().is_some_and(|spec| {
        spec.data_source.is_some()
            || spec.data_source_ref.is_some()
            || spec.selector.is_some()
            || spec.volume_name.is_some()
    })
}

/// Whether a claim requests the wanted class and size. If no class is wanted, the API server has filled in the default one. Only
/// the absence of a class in `made_for` distinguishes that from an explicit class.
fn asks_for(claim: &PersistentVolumeClaim, made_for: &str, wanted: &ClaimTemplate) -> bool {
    let Some(spec) = claim.spec.as_ref() else {
        return false;
    };
    let class = match &wanted.class {
        Some(class) => spec.storage_class_name.as_ref() == Some(class),
        None => !made_for.contains(CLASS_MARK),
    };
    class && size_of(spec.resources.as_ref()).as_ref() == Some(&wanted.size)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::test_support::validated;

    fn claim(phase: &str, class: Option<&str>, size: &str, id: &str) -> PersistentVolumeClaim {
        let template = ClaimTemplate {
            size: size.to_owned(),
            class: class.map(str::to_owned),
        };
        let claim = json!({
            "metadata": {
                "name": "data-demo-broker-0",
                "labels": { "felix.dev/cluster-id": id },
                "annotations": { "felix.dev/requested-storage": requested_text(&template) },
            },
            "spec": { "storageClassName": class, "resources": { "requests": { "storage": size } } },
            "status": { "phase": phase },
        });
        serde_json::from_value(claim).unwrap()
    }

    fn stateful_set(class: Option<&str>, size: &str) -> StatefulSet {
        let set = json!({
            "spec": {
                "serviceName": "demo-brokers", "selector": {}, "template": {},
                "volumeClaimTemplates": [{
                    "metadata": { "name": "data" },
                    "spec": { "storageClassName": class, "resources": { "requests": { "storage": size } } },
                }],
            },
        });
        serde_json::from_value(set).unwrap()
    }

    fn cluster(class: Option<&str>, size: &str) -> ValidatedCluster {
        let mut cluster = validated();
        cluster.storage = StorageRequest {
            size: size.to_owned(),
            size_bytes: ByteQuantity::new(size).bytes().unwrap(),
            class: class.map(str::to_owned),
        };
        cluster
    }

    fn template(class: Option<&str>, size: &str) -> ClaimTemplate {
        ClaimTemplate {
            size: size.to_owned(),
            class: class.map(str::to_owned),
        }
    }

    const ID: &str = crate::cluster::test_support::CLUSTER_ID;

    #[test]
    fn a_new_cluster_gets_what_it_asks_for() {
        let step = plan(&cluster(Some("fast"), "1Gi"), &Workload::default());
        assert_eq!(step, Ok(template(Some("fast"), "1Gi")));
    }

    #[test]
    fn a_corrected_class_goes_through_orphan_delete_and_apply() {
        let wanted = cluster(Some("fast"), "1Gi");
        let pending = claim("Pending", Some("fsat"), "1Gi", ID);
        let mut workload = Workload {
            stateful_set: Some(stateful_set(Some("fsat"), "1Gi")),
            claims: vec![pending.clone()],
            ..Workload::default()
        };
        assert_eq!(plan(&wanted, &workload), Err(Correction::Orphan));
        workload.stateful_set = None;
        assert_eq!(
            plan(&wanted, &workload),
            Err(Correction::DeleteUnbound(vec![pending.clone()]))
        );
        let mut terminating = pending;
        terminating.metadata.deletion_timestamp =
            Some(serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap());
        workload.claims = vec![terminating];
        assert!(matches!(plan(&wanted, &workload), Err(Correction::Wait(_))));
        workload.claims.clear();
        assert_eq!(plan(&wanted, &workload), Ok(template(Some("fast"), "1Gi")));
    }

    #[test]
    fn a_class_that_is_left_out_later_is_a_correction_too() {
        let pending = claim("Pending", Some("fsat"), "1Gi", ID);
        let workload = Workload {
            claims: vec![pending.clone()],
            ..Workload::default()
        };
        assert_eq!(
            plan(&cluster(None, "1Gi"), &workload),
            Err(Correction::DeleteUnbound(vec![pending]))
        );
    }

    /// A claim after an expansion: it requests more than it was created with.
    fn expanded(mut claim: PersistentVolumeClaim, size: &str) -> PersistentVolumeClaim {
        let spec = claim.spec.as_mut().unwrap();
        spec.resources = serde_json::from_value(json!({ "requests": { "storage": size } })).unwrap();
        claim
    }

    #[test]
    fn a_copied_claim_that_waits_for_its_data_is_never_deleted() {
        let old = claim("Pending", Some("fast"), "1Gi", ID);
        let mut claims = vec![expanded(old.clone(), "2Gi")];
        let source =
            json!({ "apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "monday" });
        for (field, value) in [
            ("dataSource", &source),
            ("dataSourceRef", &source),
            ("selector", &json!({ "matchLabels": { "disk": "7" } })),
            ("volumeName", &json!("pv-7")),
        ] {
            let mut copy = serde_json::to_value(&old).unwrap();
            copy["spec"][field] = value.clone();
            claims.push(serde_json::from_value(copy).unwrap());
        }
        for claim in claims {
            let workload = Workload {
                claims: vec![claim.clone()],
                ..Workload::default()
            };
            assert_eq!(
                plan(&cluster(Some("fast"), "2Gi"), &workload),
                Ok(template(Some("fast"), "2Gi")),
                "{claim:#?}"
            );
        }
    }

    #[test]
    fn a_claim_of_the_default_class_is_judged_by_its_size_alone() {
        let mut made = claim("Pending", None, "1Gi", ID);
        made.spec.as_mut().unwrap().storage_class_name = Some("standard".to_owned());
        let step = |claim: PersistentVolumeClaim| {
            let workload = Workload {
                claims: vec![claim],
                ..Workload::default()
            };
            plan(&cluster(None, "2Gi"), &workload)
        };
        assert_eq!(step(expanded(made.clone(), "2048Mi")), Ok(template(None, "2Gi")));
        assert_eq!(step(made.clone()), Err(Correction::DeleteUnbound(vec![made])));
    }

    #[test]
    fn a_bound_claim_keeps_the_template_it_was_made_from() {
        let workload = Workload {
            stateful_set: Some(stateful_set(Some("slow"), "1Gi")),
            claims: vec![claim("Bound", Some("slow"), "1Gi", ID)],
            ..Workload::default()
        };
        let step = plan(&cluster(Some("fast"), "2Gi"), &workload);
        assert_eq!(step, Ok(template(Some("slow"), "1Gi")));
    }

    #[test]
    fn a_kept_claim_without_a_stateful_set_is_used_again() {
        let workload = Workload {
            claims: vec![claim("Bound", Some("slow"), "1Gi", ID)],
            ..Workload::default()
        };
        assert_eq!(
            plan(&cluster(Some("fast"), "1Gi"), &workload),
            Ok(template(Some("fast"), "1Gi"))
        );
    }

    #[test]
    fn a_claim_of_another_cluster_stops_everything() {
        let workload = Workload {
            claims: vec![claim("Bound", None, "1Gi", "other")],
            ..Workload::default()
        };
        let Err(Correction::Foreign(message)) = plan(&cluster(None, "1Gi"), &workload) else {
            panic!("not refused")
        };
        assert!(
            message.contains("data-demo-broker-0") && message.contains("other"),
            "{message}"
        );
    }

    #[test]
    fn two_spellings_of_one_size_are_no_difference() {
        let workload = Workload {
            stateful_set: Some(stateful_set(None, "1536Mi")),
            claims: vec![claim("Pending", None, "1536Mi", ID)],
            ..Workload::default()
        };
        assert_eq!(
            plan(&cluster(None, "1536Mi"), &workload),
            Ok(template(None, "1536Mi"))
        );
    }
}
