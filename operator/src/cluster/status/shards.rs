//! Computes the condition ShardsReplicated, and what Ready and Progressing report about moving shards and scaling down. Pure.
//!
//! No message contains a count: each change of a message is a write, which triggers another reconcile. The metrics have the
//! counts.

use felix_crds::{ConditionStatus, Finding, Reason};
use kube::ResourceExt;

use super::{ClusterState, PROGRESSING, READY};
use crate::cluster::{
    admin::membership::{Change, next_to_leave},
    observed::Observed,
    validated::{Evictions, ValidatedCluster},
    volumes::replacement,
};

/// Whether every quorum shard has a leader and three replicas that have caught up.
pub(crate) const SHARDS_REPLICATED: &str = "ShardsReplicated";

/// The condition, if there are quorum streams.
pub(super) fn replicated(state: &ClusterState) -> Option<Finding> {
    let views = &state.views;
    let any = || views.by_pod.iter().find(|(_, view)| view.quorum_streams > 0);
    let (_, view) = views.of_majority().or_else(any)?;
    if view.quorum_streams == 0 {
        return None;
    }
    Some(if view.shards_without_leader > 0 {
        let message = "some quorum shards have no leader, and serve nobody until two of their three replicas are connected. Their \
            FelixStreams name them, and condition BrokersConnected says which brokers are missing";
        Finding::no(SHARDS_REPLICATED, Reason::NoLeader, message)
    } else if view.shards_under_replicated > 0 {
        let message = "some quorum shards serve with two replicas, because the third is down or is catching up. If this lasts, see \
            the conditions BrokersConnected and StorageWritable";
        Finding::no(SHARDS_REPLICATED, Reason::TooFewCopies, message)
    } else if view.has_majority() {
        Finding::yes(
            SHARDS_REPLICATED,
            Reason::Replicated,
            "every quorum shard has three replicas",
        )
    } else {
        Finding::unknown(
            SHARDS_REPLICATED,
            Reason::NoMajority,
            "see condition BrokersConnected",
        )
    })
}

/// A cluster with more brokers than its spec says is not ready yet, so that `kubectl wait` waits for the end of the scaling.
pub(super) fn readiness(ready: Finding, cluster: &ValidatedCluster, state: &ClusterState) -> Finding {
    let knows_no_cause = ready.status == ConditionStatus::True || ready.reason == Reason::Starting;
    match scaling_down(cluster, state) {
        Some((reason, message)) if knows_no_cause => Finding::no(READY, reason, message),
        _ => ready,
    }
}

/// The condition Progressing, if the pods are settled but the brokers are still busy.
pub(super) fn progress(
    pods: Finding,
    observed: &Observed,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Finding {
    if pods.status == ConditionStatus::True || observed.cluster.spec.paused {
        return pods;
    }
    if let Some((reason, message)) = scaling_down(cluster, state) {
        return Finding::yes(PROGRESSING, reason, message);
    }
    let replacing = replacement::decide(&observed.cluster, cluster, state).map(|decided| decided.finding);
    if let Some(replacing) = replacing.filter(|finding| finding.status == ConditionStatus::True) {
        return Finding::yes(PROGRESSING, Reason::Replacing, replacing.message);
    }
    if let Some((_, view)) = state.views.of_majority() {
        if view.shards_moving > 0 {
            return Finding::yes(PROGRESSING, Reason::MovingShards, "shards move to other brokers");
        }
        // The view was read before the brokers had these nodes, so it lacks the moves that follow from them.
        if state.locations.nodes_due(cluster, view).is_some() && state.outcomes.location_refusal.is_none() {
            let message = "the brokers get the names of their nodes, and may then move replicas apart";
            return Finding::yes(PROGRESSING, Reason::MovingShards, message);
        }
    }
    if state.outcomes.evictions == Evictions::Forbidden {
        let what = if state.outcomes.budget.is_none() {
            "evictions are forbidden"
        } else {
            "an eviction can pause shards"
        };
        let message = format!("{what} until all brokers say that they reach each other and have caught up");
        return Finding::yes(PROGRESSING, Reason::CatchingUp, message);
    }
    pods
}

fn scaling_down(cluster: &ValidatedCluster, state: &ClusterState) -> Option<(Reason, String)> {
    let keeps_all = state
        .workload
        .pods
        .iter()
        .all(|pod| cluster.keeps(&pod.name_any()));
    if cluster.replicas == 0 || (cluster.replicas == cluster.final_replicas && keeps_all) {
        return None;
    }
    let (_, view) = state.views.of_majority()?;
    let way_back = format!("To keep all brokers, set spec.replicas to {}", cluster.replicas);
    let refusal = state
        .views
        .refusal(Change::Drain)
        .or_else(|| state.views.refusal(Change::Remove));
    Some(match (next_to_leave(cluster, view), refusal) {
        (None, _) => (Reason::ScalingDown, "the last pod is about to stop".to_owned()),
        (Some(member), _) if !member.draining && state.locations.forbids_scale_down(cluster) => (
            Reason::UnevenZones,
            format!(
                "spec.replicas: the pods that would stay are not spread evenly over three zones: choose another number, or set \
                 spec.scheduling.spread.zones to Preferred. {way_back}"
            ),
        ),
        (Some(member), Some(refusal)) => (
            Reason::TooFewReplicas,
            format!(
                "spec.replicas: pod {} cannot leave: {refusal}. {way_back}",
                member.name
            ),
        ),
        (Some(member), None) => (
            Reason::ScalingDown,
            format!(
                "pod {} stops once its shards have moved to the others{}. {way_back}",
                member.name,
                state.reports.note_on_drain()
            ),
        ),
    })
}
