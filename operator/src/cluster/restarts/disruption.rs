//! Decides which of several brokers may stop now, by a restart or by an eviction. Pure.
//!
//! Kubernetes sees only whether a pod is ready. Only the brokers know whether its replicas have caught up.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::{
    approval,
    restart::{self, RestartStep, is_ready, is_terminating},
};
use crate::cluster::{
    admin::membership::Views,
    build::has_peers,
    state::ClusterState,
    validated::{Evictions, ValidatedCluster},
    volumes::expansion::expands_at_restart,
};

/// The next step of the rolling restart that the cluster can tolerate.
pub(crate) fn restart(cluster: &ValidatedCluster, state: &ClusterState) -> RestartStep {
    let ClusterState { workload, views, .. } = state;
    let next = |has_started: &dyn Fn(&Pod) -> bool| match approval::pending(cluster, workload) {
        Some(_) => restart::next_repair(workload, cluster.replicas),
        None => restart::next(workload, cluster.replicas, has_started),
    };
    if views.min_replicas(cluster).is_none() {
        // New brokers cannot become ready before the single one has restarted. It keeps serving until they are known to run.
        let has_started = |pod: &Pod| is_ready(pod) || views.waits(&pod.name_any());
        return next(&has_started);
    }
    if !cluster.has_peers() {
        return RestartStep::Wait("the cluster was bootstrapped while spec.replicas was lowered".to_owned());
    }
    // Scaling down was reverted after this broker had been removed. After a restart it joins as a new member.
    let is_wanted_back = |pod: &&Pod| {
        !is_terminating(pod) && cluster.keeps(&pod.name_any()) && views.is_removed(&pod.name_any())
    };
    if let Some(pod) = workload.pods.iter().find(is_wanted_back) {
        return RestartStep::Restart(Box::new(pod.clone()));
    }
    match next(&is_ready) {
        RestartStep::Restart(pod) if is_ready(&pod) && has_peers(pod.spec.as_ref()) => {
            with_consent(cluster, state)
        }
        step @ (RestartStep::Restart(_) | RestartStep::Wait(_) | RestartStep::Settled) => step,
    }
}

fn with_consent(cluster: &ValidatedCluster, state: &ClusterState) -> RestartStep {
    let once = |what: &str| RestartStep::Wait(format!("the next pod is restarted once {what}"));
    let Some(pod) = next_to_restart(cluster, state) else {
        return once("all brokers reach each other and have caught up");
    };
    // The budget was read before the pods. If it protected the others then, no eviction can have slipped in between.
    if [Evictions::Forbidden, Evictions::Only(pod.name_any())].contains(&cluster.evictions) {
        RestartStep::Restart(Box::new(pod.clone()))
    } else {
        once("the others cannot be evicted")
    }
}

/// Any outdated broker will do. While one lags, it is the only one that may stop, and the restart may repair it.
pub(crate) fn next_to_restart<'a>(cluster: &ValidatedCluster, state: &'a ClusterState) -> Option<&'a Pod> {
    if approval::pending(cluster, &state.workload).is_some() {
        return None;
    }
    let outdated = || restart::outdated(&state.workload);
    let consenting = outdated().find(|pod| state.views.may_stop(&pod.name_any()));
    consenting.or_else(|| outdated().find(|pod| needs_restart_for_space(cluster, state, &pod.name_any())))
}

/// Replicas on full volumes never catch up, so two such brokers would wait for each other forever. A full broker stores no
/// records anyway, and so it may stop without consent if that expands its volume.
fn needs_restart_for_space(cluster: &ValidatedCluster, state: &ClusterState, pod: &str) -> bool {
    let names = &cluster.names;
    let claim = names
        .ordinal(pod)
        .and_then(|ordinal| state.workload.claim(&names.claim(ordinal)));
    state.reports.full_volumes.contains_key(pod)
        && claim.is_some_and(expands_at_restart)
        && state
            .views
            .of_majority()
            .is_some_and(|(_, view)| view.can_spare_one())
}

/// The fallback for `Forbidden` under an admission policy against `maxUnavailable: 0`. Such a policy wants one broker to be
/// evictable, so a restart reserves that one eviction for its pod, until the pod has caught up.
pub(crate) fn without_zero(cluster: &ValidatedCluster, state: &ClusterState) -> Evictions {
    let serves = |name: &str| {
        state
            .workload
            .pods
            .iter()
            .any(|pod| pod.name_any() == name && is_ready(pod))
    };
    // The budget does not protect this pod, even when another one fails.
    let others_serve = |pod: &String| cluster.pods().all(|other| other == *pod || serves(&other));
    let before = match &cluster.evictions {
        Evictions::Only(pod) => Some(pod.clone()),
        Evictions::OneAtATime | Evictions::Forbidden => None,
    };
    let next = next_to_restart(cluster, state).map(ResourceExt::name_any);
    let pod = next.into_iter().chain(before).find(others_serve);
    pod.map_or(Evictions::OneAtATime, Evictions::Only)
}

/// Allows an eviction only while every broker may stop, and no restart is under way.
pub(crate) fn evictions(cluster: &ValidatedCluster, views: &Views, is_restarting: bool) -> Evictions {
    let has_majority_to_lose = cluster.replicas > 1 && views.min_replicas(cluster).is_some();
    let is_calm = !is_restarting && cluster.pods().all(|pod| views.may_stop(&pod));
    if has_majority_to_lose && !is_calm {
        Evictions::Forbidden
    } else {
        Evictions::OneAtATime
    }
}
