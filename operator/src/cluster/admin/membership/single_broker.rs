//! Notices that a cluster's only broker runs on another volume than before, as it does when its node boots without the disk. Pure.
//!
//! No peer remembers that broker, so the FelixCluster's status does. The new one gets no stream, key or client until the user gives
//! the former volume up. What it acknowledged would be hidden when the disk returns.

use felix_crds::{BrokerClaim, FelixCluster, Reason};

use crate::cluster::{state::ClusterState, status::READY, validated::ValidatedCluster};

/// The broker with the durable shards of a cluster that has never been bootstrapped.
pub(crate) fn recorded_single_broker(object: &FelixCluster) -> Option<&BrokerClaim> {
    let status = object.status.as_ref()?;
    status
        .broker_claims
        .first()
        .filter(|_| status.min_replicas.is_none())
}

/// The ID of the recorded broker, if another one runs in its pod without the user's consent.
pub(crate) fn awaited(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<String> {
    let recorded = recorded_single_broker(object)?;
    let is_replaced = running(cluster, state).is_some_and(|id| *id != recorded.id);
    let consent = state.loss_consent(object, cluster);
    (is_replaced && !consent.is_given(&recorded.id, &cluster.names.pod(0))).then(|| recorded.id.clone())
}

/// Whether the last reconcile has found that.
pub(crate) fn was_awaited(object: &FelixCluster) -> bool {
    let mut conditions = object.status.iter().flat_map(|status| &status.conditions);
    recorded_single_broker(object).is_some()
        && conditions.any(|c| c.kind == READY && c.has_reason(Reason::VolumeLost))
}

/// `status.brokerClaims`. A single broker is recorded once it has logs, so one with only memory streams never waits.
pub(crate) fn claims(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Vec<BrokerClaim> {
    let consent = state.loss_consent(object, cluster);
    let is_single = !cluster.has_peers() && state.reports.reached.is_some();
    let Some(id) = running(cluster, state).filter(|_| is_single) else {
        return consent.broker_claims(&state.views);
    };
    let is_recorded = recorded_single_broker(object).is_some_and(|recorded| recorded.id == *id);
    if !is_recorded && state.reports.storage.is_empty() {
        return Vec::new();
    }
    let claim = consent
        .claim_uid(&cluster.names.pod(0))
        .map(|claim_uid| BrokerClaim {
            id: id.clone(),
            claim_uid: claim_uid.clone(),
        });
    Vec::from_iter(claim)
}

/// The ID of the broker in the first pod, while the cluster is not bootstrapped. That pod is not ready while it waits for peers.
fn running<'a>(cluster: &ValidatedCluster, state: &'a ClusterState) -> Option<&'a String> {
    if state.views.min_replicas(cluster).is_some() {
        return None;
    }
    let pod = cluster.names.pod(0);
    let waiting = state.views.by_pod.get(&pod).map(|view| &view.broker_id);
    let ready = state.reports.brokers.iter().find(|broker| broker.pod == pod);
    waiting.or_else(|| ready.map(|broker| &broker.id))
}
