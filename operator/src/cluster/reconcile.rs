//! One reconcile of a FelixCluster: read, validate, apply the objects, then observe, plan and execute, and write the status.

mod execute;
mod observe;
mod plan;

use std::time::Duration;

use felix_crds::{Condition, FelixCluster, FelixClusterStatus, Reason};
use kube::{Api, ResourceExt, runtime::controller::Action};

use self::{
    execute::execute,
    observe::observe,
    plan::{Inputs, Stage, plan, requeue_when_blocked, requeue_when_not_ready},
};
use super::{
    admin::kept_streams,
    certificates::{ca_replacement, material::own::OwnCertificate},
    deletion::{self, DeletionProgress},
    diagnostics,
    objects::{self, Applied},
    observed::{Observed, read_cluster, workload},
    state::ClusterState,
    status,
    validate::{Defaults, InvalidCluster, validate},
    validated::ValidatedCluster,
};
use crate::{
    k8s::{events::EventContext, names::ClusterNames},
    runtime::{
        clock,
        context::Context,
        failure::{Failures, Obstacle, reporting},
        finalizer,
        retry::ReconcileError,
        stalled,
    },
};

/// Requeue time while a deleted cluster waits for its pods to stop.
const AWAIT_PODS: Duration = Duration::from_secs(15);
/// Requeue time while a deleted cluster waits for the deletion of its streams.
const AWAIT_STREAMS: Duration = Duration::from_secs(1);

/// Reconciles one cluster. Its status is written whichever step fails.
pub(crate) async fn reconcile(context: &Context, cluster: &FelixCluster) -> Result<Action, ReconcileError> {
    let report = |obstacle| report(context, cluster, obstacle);
    // The future is boxed, because its copies would overflow the stack in a build without optimisation.
    reporting(context, cluster, Box::pin(steps(context, cluster)), report).await
}

/// Writes why a reconcile has ended early, and what can be concluded from the pods alone.
async fn report(context: &Context, cluster: &FelixCluster, obstacle: Obstacle) -> Result<(), ReconcileError> {
    let names = ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any());
    let workload = workload(context, &names).await.ok();
    let status = status::interrupted(
        cluster,
        workload.as_ref(),
        &obstacle,
        &crate::runtime::status::now(),
    );
    Ok(write_status(context, cluster, status, false).await?)
}

async fn steps(context: &Context, cluster: &FelixCluster) -> Result<Action, ReconcileError> {
    let namespace = cluster.namespace().unwrap_or_default();
    // This comes first, because the permissions for it may be gone in a moment. Nothing can be created in such a namespace.
    if finalizer::remove_if_namespace_terminates(context, &namespace).await? {
        return Ok(Action::await_change());
    }
    let Some(mut observed) = read_cluster(context, &namespace, &cluster.name_any()).await? else {
        return Ok(Action::await_change());
    };
    if observed.cluster.metadata.deletion_timestamp.is_some() {
        return Ok(match deletion::finish(context, &observed).await? {
            DeletionProgress::Done => Action::await_change(),
            DeletionProgress::WaitingForStreams => Action::requeue(AWAIT_STREAMS),
            DeletionProgress::Waiting => {
                if !observed.workload.pods.is_empty() {
                    write_status(context, &observed.cluster, terminating(&observed), false).await?;
                }
                Action::requeue(AWAIT_PODS)
            }
        });
    }
    let defaults = Defaults {
        broker_image: context.broker_image.clone(),
        cluster_domain: context.cluster_domain.clone(),
        wildcard_address: context.wildcard_address,
        tuner_max_bytes: context.udp_buffers_max_bytes,
    };
    let validated = match validate(&observed, &defaults) {
        Ok(validated) => validated,
        Err(invalid) => return refuse(context, &observed, &invalid).await,
    };
    Box::pin(reconcile_valid(context, &mut observed, &validated)).await
}

/// Reconciles a valid cluster: runs every step that does not depend on a failed one, and writes the status.
async fn reconcile_valid(
    context: &Context,
    observed: &mut Observed,
    cluster: &ValidatedCluster,
) -> Result<Action, ReconcileError> {
    let mut failures = Failures::default();
    let mut applied = Applied::default();
    if !observed.cluster.spec.paused {
        failures.record(deletion::sync_finalizer(context, &mut observed.cluster).await)?;
        let trust = failures.record(ca_replacement::ask_brokers(context, observed).await)?;
        observed.broker_trust = trust.unwrap_or_default();
        let result = Box::pin(objects::apply_all(context, observed, cluster, &mut failures)).await;
        applied = failures.record(result)?.unwrap_or_default();
        failures.record(kept_streams::delete_requested(context, &mut observed.cluster).await)?;
    }
    let mut state = Box::pin(observe(context, observed, cluster)).await?;
    state.own_certificate = applied
        .own_certificate
        .take()
        .or_else(|| OwnCertificate::read(observed));
    let inputs = Inputs {
        observed,
        cluster,
        applied: &applied,
        now: clock::now_utc(),
    };
    let mut requeue = Box::pin(plan_and_execute(context, inputs, &mut state, &mut failures)).await?;
    let explanations = failures.record(diagnostics::gather(context, cluster, &state.workload).await)?;
    state.explanations = explanations.unwrap_or_default();
    let abandoned = context.abandoned_groups.lock().get(&observed.names).cloned();
    state.abandoned_groups = abandoned.unwrap_or_default();
    let mut kept = observed.cluster.status.clone().unwrap_or_default();
    if let Some(held) = &state.reports.streams {
        failures.record(kept_streams::list(context, &observed.names, held, &mut kept).await)?;
    }
    let pod_refusal = state.outcomes.pod_refusal.take();
    state.obstacle = failures.obstacle(applied.obstacle.or(pod_refusal));
    if state.obstacle.is_some() {
        requeue = requeue.min(requeue_when_blocked(cluster));
    }
    let (status, borrows_reason) = status::status(observed, cluster, &state, &crate::runtime::status::now());
    let status = FelixClusterStatus {
        kept_stream_count: kept.kept_stream_count,
        kept_streams: kept.kept_streams,
        client_stream_count: kept.client_stream_count,
        client_streams: kept.client_streams,
        ..status
    };
    requeue = requeue.min(requeue_when_not_ready(&status.conditions).unwrap_or(Duration::MAX));
    write_status(context, &observed.cluster, status, borrows_reason).await?;
    failures.into_result(requeue)
}

/// Runs all steps of both stages, also after one has failed. Returns the shortest requeue time that a step asks for.
async fn plan_and_execute(
    context: &Context,
    inputs: Inputs<'_>,
    state: &mut ClusterState,
    failures: &mut Failures,
) -> Result<Duration, ReconcileError> {
    let mut requeue = context.resync;
    for stage in [Stage::Brokers, Stage::Kubernetes] {
        for step in plan(stage, inputs, state) {
            failures.record(execute(context, inputs, &step, state).await)?;
            requeue = requeue.min(step.requeue_after(state).unwrap_or(Duration::MAX));
        }
    }
    Ok(requeue)
}

/// Reports an invalid spec. The brokers keep running, because an earlier operator may have accepted it.
async fn refuse(
    context: &Context,
    observed: &Observed,
    invalid: &InvalidCluster,
) -> Result<Action, ReconcileError> {
    let mut failures = Failures::default();
    if !observed.cluster.spec.paused {
        failures.record(objects::renew_certificate(context, observed).await)?;
    }
    let invalid = Obstacle {
        reason: Reason::Invalid,
        message: invalid.to_string(),
    };
    let obstacle = failures.obstacle(Some(invalid.clone())).unwrap_or(invalid);
    let status = status::refused(observed, &obstacle, &crate::runtime::status::now());
    write_status(context, &observed.cluster, status, false).await?;
    failures.into_result(context.resync)
}

/// The status of a deleted cluster while its pods stop.
fn terminating(observed: &Observed) -> FelixClusterStatus {
    let pods: Vec<String> = observed.workload.pods.iter().map(ResourceExt::name_any).collect();
    let obstacle = Obstacle {
        reason: Reason::Leaving,
        message: format!(
            "its volumes are deleted once its pods have stopped ({}); a pod on a node that is gone stops when that node \
             is deleted",
            pods.join(", ")
        ),
    };
    status::terminating(observed, &obstacle, &crate::runtime::status::now())
}

/// Writes the status if it has changed, and events for the conditions that have changed. `borrows_reason`: Ready has
/// its reason from another condition.
async fn write_status(
    context: &Context,
    cluster: &FelixCluster,
    mut status: FelixClusterStatus,
    borrows_reason: bool,
) -> Result<(), kube::Error> {
    let stall = status::stall(&status.conditions, borrows_reason);
    let now = crate::runtime::status::now();
    stalled::set(&mut status.conditions, conditions(cluster), stall, &now);
    let api: Api<FelixCluster> = context.api(&cluster.namespace().unwrap_or_default());
    if !crate::runtime::status::write(&api, cluster, cluster.status.as_ref(), &status).await? {
        return Ok(());
    }
    let situation = EventContext {
        is_planned: status::is_planned(&status.conditions),
        borrows_reason,
    };
    context
        .events
        .transitions(cluster, conditions(cluster), &status.conditions, situation)
        .await;
    kept_streams::publish_event(context, cluster, &status).await;
    Ok(())
}

fn conditions(cluster: &FelixCluster) -> &[Condition] {
    let status = cluster.status.as_ref();
    status.map_or(&[][..], |status| &status.conditions)
}

#[cfg(test)]
mod tests;
