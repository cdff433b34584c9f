//! Reads the state of a running cluster from Kubernetes and from its brokers. It writes nothing.

use crate::{
    cluster::{
        admin::{admin_connection::credentials, locations, membership, reports},
        backup,
        observed::{Observed, workload},
        state::ClusterState,
        status,
        validated::ValidatedCluster,
        volumes::lost_volumes,
    },
    runtime::context::Context,
};

/// Reads the workload again, because applying the objects may have changed it, and queries the brokers.
pub(super) async fn observe(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
) -> Result<ClusterState, kube::Error> {
    let names = &observed.names;
    let mut state = ClusterState {
        workload: workload(context, names).await?,
        is_exposed: observed.external_service.is_some(),
        backups: backup::observe(context, cluster).await?,
        ..ClusterState::default()
    };
    let pods = &state.workload.pods;
    let before = observed.cluster.status.as_ref();
    let is_planned = before.is_some_and(|before| status::is_planned(&before.conditions));
    state.locations = locations::observe(&context.client, pods, is_planned).await;
    reports::reset_backoff_for_new_spec(context, &observed.cluster, pods);
    if let Some(credentials) = credentials(context, names).await? {
        state.views = membership::observe(context, names, pods, &credentials).await;
        state.reports = reports::observe(context, observed, pods, &state.views, &credentials).await;
    }
    state.awaited_broker = membership::single_broker::awaited(&observed.cluster, cluster, &state);
    if state.awaited_broker.is_some() {
        // The broker in its place is not the cluster's, so no step may configure it.
        state.reports.reached = None;
        state.reports.streams = None;
    }
    state.volumes = lost_volumes::observe(context, observed, cluster, &state).await;
    Ok(state)
}
