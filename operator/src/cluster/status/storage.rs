//! Computes the condition StorageBound from the cluster's claims. Pure.

use felix_crds::{ConditionStatus, Finding, Reason};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

use super::{ClusterState, PROGRESSING};
use crate::{
    cluster::{
        restarts::restart::unschedulable,
        validated::ValidatedCluster,
        volumes::{
            expansion::{Expansion, Size, size},
            storage::{STORAGE_BOUND, is_bound, is_lost, is_terminating, other_class},
        },
    },
    k8s::names::REPLACE,
};

/// Whether this condition says that a broker lacks its volume. With the other reasons, the brokers serve on the volumes that they have.
pub(super) fn stops_a_broker(bound: &Finding) -> bool {
    bound.status != ConditionStatus::True
        && ![
            Reason::CannotGrow,
            Reason::RestartNeeded,
            Reason::Differs,
            Reason::Leaving,
        ]
        .contains(&bound.reason)
}

/// The condition Progressing, if only the volumes are still expanding.
pub(super) fn progress(others: Finding, bound: &Finding) -> Finding {
    if bound.reason == Reason::Growing && [Reason::Settled, Reason::PendingRestart].contains(&others.reason) {
        Finding::yes(PROGRESSING, Reason::Growing, &bound.message)
    } else {
        others
    }
}

/// Whether every broker has its volume, with the requested class and size.
pub(super) fn storage_bound(cluster: &ValidatedCluster, state: &ClusterState, now: &str) -> Finding {
    let now = now.parse().unwrap_or_default();
    let claims = &state.workload.claims;
    if let Some(obstacle) = state
        .obstacle
        .as_ref()
        .filter(|o| o.reason == Reason::ForeignClaim)
    {
        return Finding::unknown(STORAGE_BOUND, obstacle.reason, &obstacle.message);
    }
    let mut found = Vec::new();
    // A cluster that was created with 0 replicas has no claim either, and its size may still be lowered.
    for ordinal in 0..cluster.replicas.max(1) {
        let name = cluster.names.claim(ordinal);
        let Some(claim) = claims.iter().find(|claim| claim.name_any() == name) else {
            // False, not Unknown: a quota may refuse the claim, and the size may be lowered only while this is False.
            return Finding::no(
                STORAGE_BOUND,
                Reason::NoClaim,
                format!("claim {name} does not exist yet"),
            );
        };
        if !is_bound(claim) {
            return unbound(&name, state);
        }
        found.extend(deletion(claim));
        found.extend(too_small(claim, cluster, state, now));
        found.extend(other_class(claim, &cluster.storage).map(|difference| {
            let message = format!("claim {name}: {difference}. {}", advice_on_new_volumes(cluster));
            Finding::no(STORAGE_BOUND, Reason::Differs, message)
        }));
    }
    let worst = found.into_iter().min_by_key(|finding| {
        (
            !stops_a_broker(finding),
            finding.status == ConditionStatus::True,
            finding.reason != Reason::Leaving,
        )
    });
    worst.unwrap_or_else(|| Finding::yes(STORAGE_BOUND, Reason::Bound, "every broker has its volume"))
}

/// Reports a bound claim whose volume is gone, or about to go.
fn deletion(claim: &PersistentVolumeClaim) -> Option<Finding> {
    let name = claim.name_any();
    if is_lost(claim) {
        let message = format!(
            "claim {name} has lost its volume, and its data with it: delete the claim and the pod of that broker, which \
             then begins with an empty volume"
        );
        return Some(Finding::no(STORAGE_BOUND, Reason::Lost, message));
    }
    if !is_terminating(claim) {
        return None;
    }
    let fact =
        format!("claim {name} is being deleted: it will be removed with its data when its pod is deleted");
    let is_replaced = claim
        .annotations()
        .get(REPLACE)
        .is_some_and(|mark| mark == "true");
    Some(if is_replaced {
        Finding::yes(STORAGE_BOUND, Reason::Leaving, fact)
    } else {
        let message = format!(
            "{fact}. To keep the data, set persistentVolumeReclaimPolicy: Retain in its PersistentVolume"
        );
        Finding::no(STORAGE_BOUND, Reason::Leaving, message)
    })
}

fn too_small(
    claim: &PersistentVolumeClaim,
    cluster: &ValidatedCluster,
    state: &ClusterState,
    now: Timestamp,
) -> Option<Finding> {
    let name = claim.name_any();
    let wanted = cluster.storage.size_bytes;
    let keeps = |has| format!("claim {name} keeps {has} bytes, but spec.storage.size asks for {wanted}");
    let cannot_expand = |has, why: &str| {
        let message = format!(
            "{}: {why}. {}. To keep the old ones, put spec.storage.size back",
            keeps(has),
            advice_on_new_volumes(cluster)
        );
        Finding::no(STORAGE_BOUND, Reason::CannotGrow, message)
    };
    Some(match size(claim, wanted) {
        Size::Enough => return None,
        Size::UnderWay { has } => match Expansion::of(claim, now) {
            Expansion::Running => {
                let message = format!(
                    "claim {name} grows from {has} to {wanted} bytes.{}",
                    event_quote(state)
                );
                Finding::yes(STORAGE_BOUND, Reason::Growing, message)
            }
            Expansion::NeedsRestart => {
                let message = format!(
                    "{}: its file system grows only when its pod starts. Restart the brokers, which empties their memory streams: \
                     kubectl felix restart --cluster {} --namespace {}",
                    keeps(has),
                    cluster.names.cluster(),
                    cluster.names.namespace()
                );
                Finding::no(STORAGE_BOUND, Reason::RestartNeeded, message)
            }
            Expansion::Failed(why) => cannot_expand(has, &why),
        },
        Size::Short { has } => {
            let mut refusals = state.outcomes.expansion_refusals.iter();
            match refusals.find(|refusal| refusal.claim == name) {
                Some(refusal) => cannot_expand(has, &refusal.why),
                None => Finding::yes(
                    STORAGE_BOUND,
                    Reason::Differs,
                    format!("{}; the operator has not requested the new size yet", keeps(has)),
                ),
            }
        }
    })
}

fn advice_on_new_volumes(cluster: &ValidatedCluster) -> String {
    let how = if cluster.has_peers() {
        "run `kubectl felix replace` for each broker while spec.replicas is 4 or more"
    } else {
        "recover the cluster from a backup"
    };
    format!("To get new volumes, {how}; see \"Larger disks\" on the page \"Storage\" of the manual")
}

fn event_quote(state: &ClusterState) -> String {
    let event = state.explanations.claim_event.as_ref();
    event
        .map(|event| format!(" Kubernetes says: {event}"))
        .unwrap_or_default()
}

/// With WaitForFirstConsumer, a claim waits for the scheduler, so only the pod says what is missing.
fn no_node(state: &ClusterState) -> String {
    let mut pods = state.workload.pods.iter();
    let first = pods.find_map(|pod| Some((pod.name_any(), unschedulable(pod)?)));
    first
        .map(|(pod, message)| format!(" Pod {pod} finds no node: {message}"))
        .unwrap_or_default()
}

fn unbound(claim: &str, state: &ClusterState) -> Finding {
    let facts = &state.explanations;
    let event_quote = event_quote(state);
    match &facts.unknown_class {
        Some(class) => Finding::no(
            STORAGE_BOUND,
            Reason::UnknownStorageClass,
            format!(
                "claim {claim} waits for StorageClass {class:?}, which does not exist: correct spec.storage.className or create the \
                 class.{event_quote}"
            ),
        ),
        None => Finding::no(
            STORAGE_BOUND,
            Reason::Pending,
            format!("claim {claim} has no volume yet.{event_quote}{}", no_node(state)),
        ),
    }
}
