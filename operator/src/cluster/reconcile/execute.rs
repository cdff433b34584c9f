//! Carries out one step of the plan, and records its result in the cluster's state.

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt, api::PropagationPolicy};

use super::{
    observe::observe,
    plan::{Inputs, Step},
};
use crate::{
    cluster::{
        admin::{
            authentication::{self, Limits},
            limits, locations, membership,
        },
        backup,
        certificates::ca_copies,
        network::external,
        observed::Observed,
        restarts::{
            admission::{self, Objection},
            budget,
            restart::{RestartStep, is_ready, is_running},
            template::template_of,
        },
        state::ClusterState,
        teams,
        volumes::{claim_annotations, expansion, lost_volumes, replacement},
    },
    k8s::apply::delete_if_same_uid,
    runtime::{context::Context, retry::ReconcileError},
};

/// Runs a step. `state` stays valid after an error, so the caller can still run the remaining steps and compute the status.
pub(super) async fn execute(
    context: &Context,
    inputs: Inputs<'_>,
    step: &Step,
    state: &mut ClusterState,
) -> Result<(), ReconcileError> {
    let Inputs {
        observed, cluster, ..
    } = inputs;
    match step {
        Step::SendLocations(changes) => {
            if let Some(broker) = state.views.api_of_majority() {
                state.outcomes.location_refusal = locations::send(broker, changes).await.err();
            }
        }
        Step::ChangeMembers { pod, changes } => {
            membership::change_members(context, observed, pod, changes, &mut state.views).await;
        }
        Step::Bootstrap { pod } => membership::bootstrap(context, observed, pod, &mut state.views).await,
        Step::DeleteExternalService => state.is_exposed = external::delete(context, observed).await?,
        Step::SyncAuthentication { dry_run } => {
            let limits = Limits {
                paused: *dry_run,
                exposed: state.is_exposed,
                refuses_anonymous: state.refuses_anonymous(),
            };
            if let Some(broker) = &state.reports.reached {
                state.outcomes.authentication =
                    Some(authentication::sync(context, cluster, broker, limits).await);
            }
        }
        Step::PutLimits(wanted) => limits::put(*wanted, state).await,
        Step::SyncTeams => {
            state.outcomes.teams = teams::sync(context, &observed.cluster, cluster, state).await
        }
        Step::TrySuccessor(pod) => {
            may_replace(context, observed, pod, state).await?;
        }
        Step::ApplyBudget { wanted, fallback } => {
            state.outcomes.evictions = wanted.clone();
            state.outcomes.budget = budget::sync(context, observed, cluster, wanted, fallback).await?;
        }
        Step::ExpandVolumes { refused_before } => {
            state.outcomes.expansion_refusals =
                expansion::expand(context, cluster, &mut state.workload, *refused_before).await?;
        }
        Step::AnnotateClaims => {
            claim_annotations::annotate(context, &state.workload.claims, &cluster.claim_annotations.wanted)
                .await?;
        }
        Step::RestartPod(pod) => {
            state.outcomes.restart = RestartStep::Wait("a pod cannot be replaced".to_owned());
            if !is_running(pod) || may_replace(context, observed, pod, state).await? {
                restart_pod(context, observed, pod).await?;
                state.outcomes.restart = RestartStep::Restart(pod.clone());
            }
        }
        Step::DeferRestart(why) => state.outcomes.restart = RestartStep::Wait(why.clone()),
        Step::ReplaceLostVolume(planned) => {
            // The earlier steps may have taken seconds, and a deleted volume cannot be brought back.
            let fresh = Box::pin(observe(context, observed, cluster)).await?;
            let decision = lost_volumes::decide(&observed.cluster, cluster, &fresh);
            state.volumes = fresh.volumes;
            if decision.and_then(|decision| decision.deletion).as_ref() == Some(planned) {
                lost_volumes::delete(context, observed, planned).await?;
            }
        }
        Step::ReplaceMarkedVolume(planned) => replace_marked_volume(context, inputs, planned, state).await?,
        Step::SyncExternalService { dry_run } => {
            let broker = state.reports.reached.as_ref().map(|broker| &broker.api);
            let broker = broker.zip(state.outcomes.authentication.as_ref());
            state.outcomes.external = external::sync(context, observed, cluster, broker, *dry_run).await?;
        }
        Step::SyncCaCopies { bundle } => {
            let teams = &state.outcomes.teams.namespaces;
            state.outcomes.ca_copies =
                Some(ca_copies::sync(context, observed, cluster, teams, bundle).await?);
        }
        Step::StartRecovery => backup::start_recovery(context, cluster).await?,
        Step::DeleteJob(job) => backup::delete_job(context, cluster, job).await?,
        Step::Poll(_) => {}
    }
    Ok(())
}

/// Observes again first, because a removed broker whose container starts again joins on its old volume.
async fn replace_marked_volume(
    context: &Context,
    inputs: Inputs<'_>,
    planned: &replacement::Deletion,
    state: &mut ClusterState,
) -> Result<(), kube::Error> {
    // Until its claim is deleted, the broker can still return to the cluster.
    if let replacement::Deletion::Claim(claim) = planned {
        let mut pods = state.workload.pods.iter();
        let pod = pods
            .find(|pod| claim.name_any().ends_with(&pod.name_any()))
            .cloned();
        if let Some(pod) = pod
            && !may_replace(context, inputs.observed, &pod, state).await?
        {
            return Ok(());
        }
    }
    let fresh = Box::pin(observe(context, inputs.observed, inputs.cluster)).await?;
    let decided = replacement::decide(&inputs.observed.cluster, inputs.cluster, &fresh);
    if decided.is_some_and(|decided| decided.phase.deletion() == Some(planned)) {
        replacement::delete(context, inputs.observed, planned).await?;
    }
    Ok(())
}

/// Tries the successor of a pod, and records an objection. A policy may be newer than the StatefulSet's template.
async fn may_replace(
    context: &Context,
    observed: &Observed,
    pod: &Pod,
    state: &mut ClusterState,
) -> Result<bool, kube::Error> {
    let set = state.workload.stateful_set.as_ref();
    let Some((set, template)) = set.zip(set.and_then(template_of)) else {
        return Ok(false);
    };
    let objection = Box::pin(admission::check(context, &observed.names, set, template, pod)).await?;
    // A broker that does not serve has too little to lose to wait for a right of the operator.
    let objection = objection.filter(|objection| is_ready(pod) || matches!(objection, Objection::Refused(_)));
    let Some(objection) = objection else {
        return Ok(true);
    };
    state.outcomes.pod_refusal = Some(objection.obstacle());
    Ok(false)
}

async fn restart_pod(context: &Context, observed: &Observed, pod: &Pod) -> Result<(), kube::Error> {
    let api: Api<Pod> = context.api(observed.names.namespace());
    delete_if_same_uid(&api, pod, PropagationPolicy::Background).await?;
    let note = format!("restarted pod {} to apply the change", pod.name_any());
    context
        .events
        .normal(&observed.cluster, "PodRestarted", note)
        .await;
    Ok(())
}
