//! The steps in their order, for one cluster.

use std::time::Duration;

use felix_crds::{AuthenticationKind, Condition, ConditionStatus, FelixCluster, FelixClusterStatus};
use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod, Secret},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, ResourceExt, api::PropagationPolicy, runtime::controller::Action};
use time::OffsetDateTime;

use super::{
    access,
    authentication::{self, Limits},
    build, ca_replacement,
    deletion::{self, Farewell},
    dereference::{Observed, dereference, workload},
    disruption, facts, growth, kept_streams, material, membership, outside,
    restart::{self, RestartStep},
    status::{self, Obstacle, Outcome},
    storage::{self, ClaimTemplate, Correction},
    template,
    validate::{Defaults, InvalidCluster, ValidatedCluster, validate},
};
use crate::{
    apply::{Desired, apply, apply_if_unchanged, delete_same, delete_unchanged},
    broker_api::Mode,
    context::Context,
    finalizer,
    lasting::{self, Owner},
    retry::ReconcileError,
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
                    write_status(context, &observed, leaving(&observed)).await?;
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
    let (obstacle, error) = if observed.cluster.spec.paused {
        (None, None)
    } else {
        match carry_out(context, &mut observed, &validated).await {
            Ok(obstacle) => (obstacle, None),
            Err(error) if error.is_race() => return Err(error),
            Err(error) => (Some(obstacle_of(&error)), Some(error)),
        }
    };
    if !observed.cluster.spec.paused
        && let Err(error) = kept_streams::delete_asked(context, &mut observed.cluster).await
    {
        tracing::warn!(cluster = %observed.names.cluster(), %error, "streams were not deleted; trying again");
    }
    let outcome = look_again(context, &observed, &validated, obstacle).await?;
    let mut status = status::status(&observed, &validated, &outcome, &crate::status::now());
    if let Some(held) = &outcome.answers.streams {
        kept_streams::list(context, &observed.names, held, &mut status).await?;
    }
    let action = Action::requeue(next_look(&status, context.resync));
    write_status(context, &observed, status).await?;
    error.map_or(Ok(action), Err)
}

/// Says what is wrong with a spec. Its brokers go on: it may have been valid for the operator before this one.
async fn refuse(
    context: &Context,
    observed: &Observed,
    invalid: &InvalidCluster,
) -> Result<Action, ReconcileError> {
    let obstacle = Obstacle {
        reason: "Invalid",
        message: invalid.to_string(),
    };
    let status = status::refused(observed, &obstacle, &crate::status::now());
    write_status(context, observed, status).await?;
    if !observed.cluster.spec.paused {
        renew_certificate(context, observed).await?;
    }
    Ok(Action::requeue(context.resync))
}

/// Renews the server certificate alone, from what there is.
async fn renew_certificate(context: &Context, observed: &Observed) -> Result<(), ReconcileError> {
    let renewed = material::renew(observed, OffsetDateTime::now_utc()).map_err(internal)?;
    let (Some(before), Some(renewed)) = (&observed.server_certificate, renewed) else {
        return Ok(());
    };
    let mut secret = Secret {
        metadata: ObjectMeta {
            name: before.metadata.name.clone(),
            namespace: before.metadata.namespace.clone(),
            labels: before.metadata.labels.clone(),
            owner_references: before.metadata.owner_references.clone(),
            ..ObjectMeta::default()
        },
        ..before.clone()
    };
    secret.data.get_or_insert_default().extend([
        ("tls.crt".to_owned(), ByteString(renewed.certificate.into_bytes())),
        ("tls.key".to_owned(), ByteString(renewed.key.into_bytes())),
    ]);
    apply_if_unchanged(&context.client, &Desired::new(&secret)?, Some(before)).await?;
    let made = material::Made {
        server: true,
        ..material::Made::default()
    };
    tell_what_was_made(context, observed, made).await;
    Ok(())
}

fn internal(error: material::MaterialError) -> ReconcileError {
    ReconcileError::Internal(error.to_string())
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
    status::leaving(observed, &obstacle, &crate::status::now())
}

/// Applies everything. An obstacle is something that only time or a person can remove.
async fn carry_out(
    context: &Context,
    observed: &mut Observed,
    cluster: &ValidatedCluster,
) -> Result<Option<Obstacle>, ReconcileError> {
    deletion::keep_finalizer(context, &mut observed.cluster).await?;
    observed.broker_trust = ca_replacement::ask_brokers(context, observed).await?;
    let plan = storage::plan(cluster, &observed.workload);
    let claims = plan.clone().unwrap_or_else(|_| ClaimTemplate::wanted(cluster));
    let now = OffsetDateTime::now_utc();
    let kept = material::keep(observed, &cluster.certificate_names, now);
    let (material, made) = material::make(kept, cluster, now).map_err(internal)?;
    let pods = template::choose(observed.workload.stateful_set.as_ref(), cluster);
    let objects = build::build(cluster, &material, &claims, pods)?;
    let owner = Owner::new(context, cluster.names.namespace(), &cluster.owner);
    let client = &context.client;
    lasting::apply_lasting(&owner, &objects.ca, observed.ca.as_ref()).await?;
    apply_if_unchanged(
        client,
        &objects.server_certificate,
        observed.server_certificate.as_ref(),
    )
    .await?;
    apply_if_unchanged(client, &objects.admin_token, observed.admin_token.as_ref()).await?;
    for desired in &objects.supporting {
        apply(client, desired).await?;
    }
    tell_what_was_made(context, observed, made).await;
    match plan {
        Ok(_) => {
            if observed.workload.stateful_set.is_none() {
                // Its claims have no owner either.
                owner.must_live().await?;
            }
            apply(client, &objects.stateful_set).await?;
            Ok(None)
        }
        Err(correction) => correct_storage(context, observed, correction).await.map(Some),
    }
}

/// One step towards claims that can be bound. Everything else has been applied by then.
async fn correct_storage(
    context: &Context,
    observed: &Observed,
    correction: Correction,
) -> Result<Obstacle, ReconcileError> {
    let namespace = observed.names.namespace();
    let message = match correction {
        Correction::Orphan => {
            let api: Api<StatefulSet> = context.api(namespace);
            if let Some(stateful_set) = &observed.workload.stateful_set {
                delete_same(&api, stateful_set, PropagationPolicy::Orphan).await?;
            }
            "the StatefulSet is made again for another class or size of volumes".to_owned()
        }
        Correction::DeleteUnbound(claims) => {
            delete_waiting_pods(context, observed).await?;
            let api: Api<PersistentVolumeClaim> = context.api(namespace);
            for claim in &claims {
                delete_unchanged(&api, claim, PropagationPolicy::Background).await?;
            }
            "claims without a volume are made again for another class or size".to_owned()
        }
        Correction::Wait(message) => message,
        Correction::Foreign(message) => {
            return Ok(Obstacle {
                reason: "ForeignClaim",
                message,
            });
        }
    };
    Ok(Obstacle {
        reason: "CorrectingStorage",
        message,
    })
}

/// Pods that wait for a claim without a volume; they come back with the StatefulSet.
async fn delete_waiting_pods(context: &Context, observed: &Observed) -> Result<(), kube::Error> {
    let api: Api<Pod> = context.api(observed.names.namespace());
    for pod in &observed.workload.pods {
        if !restart::is_ready(pod) && !restart::is_leaving(pod) {
            delete_same(&api, pod, PropagationPolicy::Background).await?;
        }
    }
    Ok(())
}

/// Reads what has become of it, asks the brokers, tells them whom to let in, and restarts a pod if one must be.
async fn look_again(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    obstacle: Option<Obstacle>,
) -> Result<Outcome, ReconcileError> {
    let mut workload = workload(context, &cluster.names).await?;
    access::end_silences_for_new_spec(context, &observed.cluster, &workload.pods);
    let may_write = obstacle.is_none() && !observed.cluster.spec.paused;
    let views = membership::keep(context, observed, cluster, &workload.pods, may_write).await?;
    let answers =
        access::ask_brokers(context, &cluster.names, &workload.pods, &observed.cluster, &views).await?;
    let limits = Limits {
        paused: observed.cluster.spec.paused,
        exposed: outside::remove_unwanted(context, observed, cluster).await,
    };
    let authentication = match &answers.reached {
        Some(broker) => Some(authentication::keep(context, cluster, broker, limits).await),
        None => None,
    };
    let mut restart = disruption::restart(cluster, &workload, &views);
    // The restart may bring an older image, which reads only the catalogue of an open, single broker.
    let is_closed = authentication
        .as_ref()
        .is_some_and(|applied| applied.mode != Mode::None);
    if is_closed
        && !cluster.has_peers()
        && cluster.authentication.kind == AuthenticationKind::None
        && matches!(restart, RestartStep::Restart(_))
    {
        restart = RestartStep::Wait(
            "the broker is restarted once it is open; see condition AuthenticationApplied".to_owned(),
        );
    }
    let mut refusals = Vec::new();
    let evictions = disruption::evictions(cluster, &views, &restart);
    if may_write {
        if evictions != cluster.evictions {
            let budget = build::disruption_budget(cluster, evictions);
            apply(&context.client, &Desired::new(&budget)?).await?;
        }
        let generation = observed.cluster.metadata.generation.unwrap_or_default();
        let refused = growth::refused_before(conditions(&observed.cluster), generation);
        refusals = growth::grow(context, cluster, &mut workload, refused).await?;
        restart_pod(context, observed, &restart).await?;
    }
    let broker = answers.reached.as_ref().map(|broker| &broker.api);
    let outside = outside::keep(context, observed, cluster, broker.zip(authentication.as_ref())).await?;
    let said = facts::gather(context, cluster, &workload).await?;
    Ok(Outcome {
        workload,
        obstacle,
        restart,
        evictions,
        answers,
        views,
        authentication,
        outside,
        refusals,
        said,
    })
}

async fn restart_pod(context: &Context, observed: &Observed, step: &RestartStep) -> Result<(), kube::Error> {
    let RestartStep::Restart(pod) = step else {
        return Ok(());
    };
    let api: Api<Pod> = context.api(observed.names.namespace());
    delete_same(&api, pod.as_ref(), PropagationPolicy::Background).await?;
    let note = format!("restarted pod {} to take the change", pod.name_any());
    context
        .events
        .normal(&observed.cluster, "PodRestarted", note)
        .await;
    Ok(())
}

async fn tell_what_was_made(context: &Context, observed: &Observed, made: material::Made) {
    let cluster = &observed.cluster;
    let first = cluster
        .status
        .as_ref()
        .is_none_or(|status| status.cluster_id.is_none());
    if made.ca && !first {
        let note = "made a new CA; the condition CaReplaced tells until when copies of the bundle have to be renewed";
        context.events.warning(cluster, "CaMade", note).await;
    }
    if made.server && !first {
        context
            .events
            .normal(cluster, "CertificateMade", "made a new server certificate")
            .await;
    }
}

/// Writes the status where it differs, and tells what has turned.
async fn write_status(
    context: &Context,
    observed: &Observed,
    status: FelixClusterStatus,
) -> Result<(), kube::Error> {
    let cluster = &observed.cluster;
    let api: Api<FelixCluster> = context.api(observed.names.namespace());
    if !crate::status::write(&api, cluster, cluster.status.as_ref(), &status).await? {
        return Ok(());
    }
    context
        .events
        .transitions(cluster, conditions(cluster), &status.conditions)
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
            if [status::AUTHENTICATION_APPLIED, outside::EXTERNAL_READY]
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

fn obstacle_of(error: &ReconcileError) -> Obstacle {
    Obstacle {
        reason: error.reason(),
        message: error.to_string(),
    }
}

#[cfg(test)]
mod tests;
