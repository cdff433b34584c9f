//! The steps in their order, for one cluster.

use std::time::Duration;

use felix_admin::Mode;
use felix_crds::{AuthenticationKind, Condition, ConditionStatus, FelixCluster, FelixClusterStatus};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt, api::PropagationPolicy, runtime::controller::Action};

use super::{
    authentication::{self, Limits},
    budget, ca_replacement,
    deletion::{self, Farewell},
    diagnostics, disruption, external, growth, kept_streams, membership,
    objects::{self, Applied},
    observed::{Observed, Workload, dereference, workload},
    reports,
    restart::RestartStep,
    status::{self, Outcome},
    storage::FOREIGN_CLAIM,
    validate::{Defaults, InvalidCluster, validate},
    validated::ValidatedCluster,
};
use crate::{
    k8s::{apply::delete_same, names::ClusterNames},
    runtime::{
        context::Context,
        failure::{Failures, Obstacle, reporting},
        finalizer,
        retry::ReconcileError,
    },
};

/// While something is on its way that no watch tells.
const SOON: Duration = Duration::from_secs(15);
/// While streams are deleted before their cluster.
const STREAMS_LATER: Duration = Duration::from_secs(1);
/// While a broker has less UDP buffers than it asks for: it asks the kernel again this often.
const BUFFERS_LATER: Duration = Duration::from_secs(60);
/// While there are durable streams: a full volume, damage and failed writes are seen within this time.
const LOGS_LATER: Duration = Duration::from_secs(60);
/// While brokers check tokens: they get the API server's new keys within this time.
const KEYS_LATER: Duration = Duration::from_secs(60);
/// While several brokers are connected: a broken link between them is seen within this time.
const PEERS_LATER: Duration = Duration::from_secs(60);
/// While they are not, or are at work: the founding, a restart, an eviction or a removal may be waiting for them.
const PEERS_SOON: Duration = Duration::from_secs(3);

/// Brings one cluster to what its object says.
pub(crate) async fn reconcile(context: &Context, cluster: &FelixCluster) -> Result<Action, ReconcileError> {
    let report = |obstacle| report(context, cluster, obstacle);
    // On the stack, the copies of so large a future overflow it in a build without optimisation.
    reporting(context, cluster, Box::pin(steps(context, cluster)), report).await
}

/// Writes why a reconcile has ended early, and what the pods alone tell.
async fn report(context: &Context, cluster: &FelixCluster, obstacle: Obstacle) -> Result<(), ReconcileError> {
    let names = ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any());
    let workload = workload(context, &names).await.ok();
    let status = status::interrupted(
        cluster,
        workload.as_ref(),
        &obstacle,
        &crate::runtime::status::now(),
    );
    Ok(write_status(context, cluster, status).await?)
}

async fn steps(context: &Context, cluster: &FelixCluster) -> Result<Action, ReconcileError> {
    let namespace = cluster.namespace().unwrap_or_default();
    // First of all: the rights for it may be gone in a moment. Nothing can be made there any more.
    if finalizer::let_go_where_namespace_ends(context, &namespace).await? {
        return Ok(Action::await_change());
    }
    let Some(mut observed) = dereference(context, &namespace, &cluster.name_any()).await? else {
        return Ok(Action::await_change());
    };
    if observed.cluster.metadata.deletion_timestamp.is_some() {
        return Ok(match deletion::finish(context, &observed).await? {
            Farewell::Done => Action::await_change(),
            Farewell::WaitingForStreams => Action::requeue(STREAMS_LATER),
            Farewell::Waiting => {
                if !observed.workload.pods.is_empty() {
                    write_status(context, &observed.cluster, leaving(&observed)).await?;
                }
                Action::requeue(SOON)
            }
        });
    }
    let defaults = Defaults {
        broker_image: context.broker_image.clone(),
        cluster_domain: context.cluster_domain.clone(),
        any_address: context.any_address,
        tuner_max_bytes: context.udp_buffers_max_bytes,
    };
    let validated = match validate(&observed, &defaults) {
        Ok(validated) => validated,
        Err(invalid) => return refuse(context, &observed, &invalid).await,
    };
    Box::pin(keep(context, &mut observed, &validated)).await
}

/// Takes every step that does not depend on one that has failed, and writes the status.
async fn keep(
    context: &Context,
    observed: &mut Observed,
    cluster: &ValidatedCluster,
) -> Result<Action, ReconcileError> {
    let mut failures = Failures::default();
    let mut applied = Applied::default();
    if !observed.cluster.spec.paused {
        failures.record(deletion::keep_finalizer(context, &mut observed.cluster).await)?;
        let trust = failures.record(ca_replacement::ask_brokers(context, observed).await)?;
        observed.broker_trust = trust.unwrap_or_default();
        let result = Box::pin(objects::apply_all(context, observed, cluster, &mut failures)).await;
        applied = failures.record(result)?.unwrap_or_default();
        failures.record(kept_streams::delete_asked(context, &mut observed.cluster).await)?;
    }
    let mut outcome = Box::pin(look_again(context, observed, cluster, &applied, &mut failures)).await?;
    let mut kept = observed.cluster.status.clone().unwrap_or_default();
    if let Some(held) = &outcome.answers.streams {
        failures.record(kept_streams::list(context, &observed.names, held, &mut kept).await)?;
    }
    outcome.obstacle = failures.obstacle(applied.obstacle);
    let status = FelixClusterStatus {
        kept_stream_count: kept.kept_stream_count,
        kept_streams: kept.kept_streams,
        ..status::status(observed, cluster, &outcome, &crate::runtime::status::now())
    };
    let requeue = next_look(&status, context.resync);
    write_status(context, &observed.cluster, status).await?;
    failures.into_result(requeue)
}

/// Says what is wrong with a spec. Its brokers go on: it may have been valid for the operator before this one.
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
        reason: "Invalid",
        message: invalid.to_string(),
    };
    let obstacle = failures.obstacle(Some(invalid.clone())).unwrap_or(invalid);
    let status = status::refused(observed, &obstacle, &crate::runtime::status::now());
    write_status(context, &observed.cluster, status).await?;
    failures.into_result(context.resync)
}

/// What a cluster says while its pods stop.
fn leaving(observed: &Observed) -> FelixClusterStatus {
    let pods: Vec<String> = observed.workload.pods.iter().map(ResourceExt::name_any).collect();
    let obstacle = Obstacle {
        reason: "Leaving",
        message: format!(
            "its volumes are deleted once its pods have stopped ({}); a pod on a node that is gone stops when that node \
             is deleted",
            pods.join(", ")
        ),
    };
    status::leaving(observed, &obstacle, &crate::runtime::status::now())
}

/// Reads what has become of it, asks the brokers, tells them whom to let in, and restarts a pod if one must be.
async fn look_again(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    applied: &Applied,
    failures: &mut Failures,
) -> Result<Outcome, ReconcileError> {
    let paused = observed.cluster.spec.paused;
    let mut workload = workload(context, &cluster.names).await?;
    reports::end_silences_for_new_spec(context, &observed.cluster, &workload.pods);
    let views = membership::keep(
        context,
        observed,
        cluster,
        &workload.pods,
        applied.has_stateful_set,
    )
    .await?;
    let answers =
        reports::ask_brokers(context, &cluster.names, &workload.pods, &observed.cluster, &views).await?;
    // A Service that cannot be deleted is still there.
    let exposed = failures.record(external::remove_unwanted(context, observed, cluster).await)?;
    let limits = Limits {
        paused,
        exposed: exposed.unwrap_or(true),
    };
    let authentication = match &answers.reached {
        Some(broker) => Some(authentication::keep(context, cluster, broker, limits).await),
        None => None,
    };
    let step = disruption::restart(cluster, &workload, &views);
    let step = once_open(step, cluster, authentication.as_ref());
    let evictions = disruption::evictions(cluster, &views, &step);
    let mut budget = None;
    if !paused {
        let fallback = disruption::without_zero(cluster, &workload, &views);
        let kept = budget::keep(context, observed, cluster, &evictions, &fallback).await;
        budget = failures.record(kept)?.flatten();
    }
    let refusals = failures.record(grow(context, observed, cluster, applied, &mut workload).await)?;
    let restart = failures.record(restart_pod(context, observed, applied, step).await)?;
    let broker = answers.reached.as_ref().map(|broker| &broker.api);
    let outside = external::keep(context, observed, cluster, broker.zip(authentication.as_ref())).await?;
    let said = failures.record(diagnostics::gather(context, cluster, &workload).await)?;
    Ok(Outcome {
        workload,
        obstacle: None,
        restart: restart.unwrap_or_else(|| RestartStep::Wait("a pod cannot be deleted".to_owned())),
        evictions,
        budget,
        answers,
        views,
        authentication,
        outside,
        refusals: refusals.unwrap_or_default(),
        said: said.unwrap_or_default(),
    })
}

/// The restart may bring an older image, which reads only the catalogue of an open, single broker.
fn once_open(
    step: RestartStep,
    cluster: &ValidatedCluster,
    authentication: Option<&authentication::Applied>,
) -> RestartStep {
    let is_closed = authentication.is_some_and(|applied| applied.mode != Mode::None);
    if is_closed
        && !cluster.has_peers()
        && cluster.authentication.kind == AuthenticationKind::None
        && matches!(step, RestartStep::Restart(_))
    {
        let why = "the broker is restarted once it is open; see condition AuthenticationApplied";
        return RestartStep::Wait(why.to_owned());
    }
    step
}

/// Asks for larger volumes, unless they may be those of another cluster.
async fn grow(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    applied: &Applied,
    workload: &mut Workload,
) -> Result<Vec<growth::Refusal>, kube::Error> {
    let is_foreign = applied
        .obstacle
        .as_ref()
        .is_some_and(|o| o.reason == FOREIGN_CLAIM);
    if observed.cluster.spec.paused || is_foreign {
        return Ok(Vec::new());
    }
    let refused = growth::refused_before(conditions(&observed.cluster), cluster.generation);
    growth::grow(context, cluster, workload, refused).await
}

/// Returns the step that was taken.
async fn restart_pod(
    context: &Context,
    observed: &Observed,
    applied: &Applied,
    step: RestartStep,
) -> Result<RestartStep, kube::Error> {
    let RestartStep::Restart(pod) = &step else {
        return Ok(step);
    };
    if !applied.has_stateful_set {
        let once = if observed.cluster.spec.paused {
            "spec.paused is false"
        } else {
            "the StatefulSet is applied"
        };
        return Ok(RestartStep::Wait(format!(
            "the next pod is restarted once {once}"
        )));
    }
    let api: Api<Pod> = context.api(observed.names.namespace());
    delete_same(&api, pod.as_ref(), PropagationPolicy::Background).await?;
    let note = format!("restarted pod {} to take the change", pod.name_any());
    context
        .events
        .normal(&observed.cluster, "PodRestarted", note)
        .await;
    Ok(step)
}

/// Writes the status where it differs, and tells what has turned.
async fn write_status(
    context: &Context,
    cluster: &FelixCluster,
    status: FelixClusterStatus,
) -> Result<(), kube::Error> {
    let api: Api<FelixCluster> = context.api(&cluster.namespace().unwrap_or_default());
    if !crate::runtime::status::write(&api, cluster, cluster.status.as_ref(), &status).await? {
        return Ok(());
    }
    let planned = status::is_planned(&status.conditions);
    context
        .events
        .transitions(cluster, conditions(cluster), &status.conditions, planned)
        .await;
    kept_streams::tell(context, cluster, &status).await;
    Ok(())
}

fn conditions(cluster: &FelixCluster) -> &[Condition] {
    let status = cluster.status.as_ref();
    status.map_or(&[][..], |status| &status.conditions)
}

/// Buffers may be granted later, a volume may fill up, and a broker that starts has not spoken yet; nothing but asking tells.
fn next_look(status: &FelixClusterStatus, resync: Duration) -> Duration {
    let resync = ca_replacement::next_look(&status.conditions).map_or(resync, |look| look.min(resync));
    let is = |kind: &str| {
        let condition = status.conditions.iter().find(|c| c.kind == kind);
        condition.map_or(ConditionStatus::Unknown, |c| c.status)
    };
    let stopped = status
        .conditions
        .iter()
        .any(|c| c.kind == status::READY && c.reason == status::STOPPED);
    let connected = status
        .conditions
        .iter()
        .find(|c| c.kind == status::BROKERS_CONNECTED);
    let are_at_work = is(status::PROGRESSING) == ConditionStatus::True
        || is(status::SHARDS_REPLICATED) == ConditionStatus::False;
    let resync = match connected.map(|connected| connected.status) {
        Some(ConditionStatus::True) if !are_at_work => PEERS_LATER.min(resync),
        Some(_) => PEERS_SOON.min(resync),
        None => resync,
    };
    match (is(status::READY), is(status::UDP_BUFFERS_GRANTED)) {
        (_, _) if stopped => resync,
        (_, _)
            if [status::AUTHENTICATION_APPLIED, external::EXTERNAL_READY]
                .map(is)
                .contains(&ConditionStatus::False) =>
        {
            SOON.min(resync)
        }
        (ConditionStatus::True, ConditionStatus::True)
            if is(status::AUTHENTICATION_APPLIED) == ConditionStatus::True =>
        {
            KEYS_LATER.min(resync)
        }
        (ConditionStatus::True, ConditionStatus::True) if status::tells_of_logs(status) => {
            LOGS_LATER.min(resync)
        }
        (ConditionStatus::True, ConditionStatus::True) => resync,
        (ConditionStatus::True, ConditionStatus::False) => BUFFERS_LATER.min(resync),
        (_, _) => SOON.min(resync),
    }
}

#[cfg(test)]
mod tests;
