//! Applies the Kubernetes objects of a cluster. One that is refused holds back only those that depend on it.

use felix_crds::Reason;
use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod, Secret},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, api::PropagationPolicy};

use super::{
    backup,
    build::{self, Change, ClaimTemplate, Objects, Template, has_peers},
    certificates::material::{self, own::OwnCertificate},
    network::network_policy,
    observed::Observed,
    restarts::{
        admission::{self, Objection},
        restart, template,
    },
    validated::ValidatedCluster,
    volumes::storage::{self, Correction},
};
use crate::{
    k8s::apply::{
        ApplyError, Desired, apply, apply_if_unchanged, delete_if_same_uid, delete_unchanged, find,
    },
    runtime::{
        clock,
        context::Context,
        failure::{Failures, Obstacle},
        retained::{self, Owner},
        retry::ReconcileError,
    },
};

/// The result of applying the objects.
#[derive(Debug, Default)]
pub(super) struct Applied {
    /// Whether the StatefulSet, and all that its pods need, is applied. It may have kept its template, if the new one is refused.
    pub(super) has_stateful_set: bool,
    /// Why the claims, or a refusal of its pods, keep the StatefulSet from matching the spec.
    pub(super) obstacle: Option<Obstacle>,
    /// The CA bundle for clients, if the certificates were written.
    pub(super) ca_bundle: Option<String>,
    /// What was written about the certificate of `tls.secretName`.
    pub(super) own_certificate: Option<OwnCertificate>,
}

/// Applies everything but the disruption budget and the external Service, which depend on the state of the brokers.
pub(super) async fn apply_all(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    failures: &mut Failures,
) -> Result<Applied, ReconcileError> {
    let plan = storage::plan_for(observed, cluster);
    let claims = plan.clone().unwrap_or_else(|_| ClaimTemplate::wanted(cluster));
    let now = clock::now_utc();
    let kept = material::keep(observed, &cluster.certificate_names, now);
    let (material, made) = material::make(kept, cluster, now).map_err(internal)?;
    let live = observed.workload.stateful_set.as_ref();
    let wanted = template::choose(live, cluster);
    let refusal = Box::pin(refusal(context, observed, cluster, &wanted)).await;
    let kept = live
        .filter(|_| refusal.is_some())
        .and_then(|live| template::keep(live, &wanted));
    // Further pods from the template of a single broker would each be a cluster of their own.
    let may_scale = kept
        .as_ref()
        .is_none_or(|kept| has_peers(kept.pod.spec.as_ref()) == cluster.has_peers());
    let objects = build::build(cluster, &material, &claims, kept.unwrap_or(wanted))?;
    let owner = Owner::new(context, cluster.names.namespace(), &cluster.owner);
    let client = &context.client;
    let certificates = failures.record(apply_certificates(context, &owner, observed, &objects).await)?;
    let mut applied = Applied::default();
    if certificates.is_some() {
        applied.ca_bundle = Some(material.client_bundle_pem());
        applied.own_certificate = material.own;
        publish_events(context, observed, made).await;
    }
    let token = apply_if_unchanged(client, &objects.admin_token, observed.admin_token.as_ref()).await;
    let policy = failures.record(network_policy::sync(context, observed, cluster).await)?;
    let is_new = observed.workload.stateful_set.is_none() && observed.workload.pods.is_empty();
    let needed_by_pods = [
        // No broker starts without its policy. Holding back changes of running brokers would protect nothing.
        if is_new { policy } else { Some(()) },
        certificates,
        failures.record(token)?.map(drop),
        failures.record(apply_in_order(context, &objects.identity).await)?,
        failures.record(apply_config(context, &objects.config, refusal.is_some()).await)?,
        failures
            .record(apply(client, &objects.headless_service).await)?
            .map(drop),
    ];
    failures.record(apply(client, &objects.client_service).await)?;
    failures.record(backup::sync(context, cluster).await)?;
    failures.record(backup::sync_recovery(context, cluster).await)?;
    match plan {
        Err(Correction::Foreign(message)) => {
            let reason = Reason::ForeignClaim;
            applied.obstacle = Some(Obstacle { reason, message });
        }
        // A pod that is created from the new template with the old settings would count as up to date.
        _ if needed_by_pods.contains(&None) => {}
        // A new StatefulSet would get the refused template.
        Err(_) if refusal.is_some() => {}
        Ok(_) if !may_scale => {}
        Ok(_) => {
            if live.is_none() {
                // The claims of a StatefulSet have no owner, so they would leak if the FelixCluster has just been deleted.
                owner.ensure_exists().await?;
            }
            applied.has_stateful_set = failures
                .record(apply_if_unchanged(client, &objects.stateful_set, live).await)?
                .is_some();
        }
        Err(correction) => {
            applied.obstacle = failures.record(correct_storage(context, observed, correction).await)?
        }
    }
    applied.obstacle = applied.obstacle.or(refusal);
    Ok(applied)
}

/// Why the StatefulSet must keep its template: an evicted pod would not come back with the new one. If the operator is not allowed
/// to find out, the template is written, so that a broken pod can still be mended.
async fn refusal(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    wanted: &Template,
) -> Option<Obstacle> {
    if wanted.change != Change::Wanted || cluster.replicas == 0 {
        return None;
    }
    let set = observed.workload.stateful_set.as_ref()?;
    // The pod of a single broker may just be away, and has to come back as it was.
    let absent = Pod {
        metadata: ObjectMeta {
            name: Some(observed.names.pod(0)),
            ..ObjectMeta::default()
        },
        spec: template::template_of(set)?.spec.clone(),
        status: None,
    };
    let old = observed.workload.pods.first().unwrap_or(&absent);
    let mut found = admission::check(context, &observed.names, set, &wanted.pod, old).await;
    if matches!(found, Ok(Some(Objection::Unchecked(_)) | None)) {
        found = admission::check_room(context, cluster, &observed.workload, &wanted.pod).await;
    }
    match found {
        Ok(Some(objection @ Objection::Refused(_))) => Some(objection.obstacle()),
        Ok(Some(Objection::Unchecked(_)) | None) => None,
        Err(error) => Some(Obstacle::from(&ReconcileError::from(error))),
    }
}

/// The settings belong to the template: a larger memory budget needs its larger limit. So they are kept with it.
async fn apply_config(context: &Context, config: &Desired, is_kept: bool) -> Result<(), ApplyError> {
    if !is_kept || find(&context.client, config).await?.is_none() {
        apply(&context.client, config).await?;
    }
    Ok(())
}

/// The CA is stored first, so that nobody gets a certificate from a CA that could still be lost.
async fn apply_certificates(
    context: &Context,
    owner: &Owner<'_>,
    observed: &Observed,
    objects: &Objects,
) -> Result<(), ReconcileError> {
    let client = &context.client;
    retained::apply_retained(owner, &objects.ca, observed.ca.as_ref()).await?;
    apply_if_unchanged(
        client,
        &objects.server_certificate,
        observed.server_certificate.as_ref(),
    )
    .await?;
    apply(client, &objects.ca_bundle).await?;
    Ok(())
}

async fn apply_in_order(context: &Context, objects: &[Desired]) -> Result<(), ReconcileError> {
    for desired in objects {
        apply(&context.client, desired).await?;
    }
    Ok(())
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
                delete_if_same_uid(&api, stateful_set, PropagationPolicy::Orphan).await?;
            }
            "the StatefulSet is recreated, because the class or size of its volumes has changed".to_owned()
        }
        Correction::DeleteUnbound(claims) => {
            delete_waiting_pods(context, observed).await?;
            let api: Api<PersistentVolumeClaim> = context.api(namespace);
            for claim in &claims {
                delete_unchanged(&api, claim, PropagationPolicy::Background).await?;
            }
            "claims without a volume are recreated, because their class or size has changed".to_owned()
        }
        Correction::Wait(message) | Correction::Foreign(message) => message,
    };
    Ok(Obstacle {
        reason: Reason::CorrectingStorage,
        message,
    })
}

/// Deletes the pods that wait for an unbound claim. The new StatefulSet recreates them.
async fn delete_waiting_pods(context: &Context, observed: &Observed) -> Result<(), kube::Error> {
    let api: Api<Pod> = context.api(observed.names.namespace());
    for pod in &observed.workload.pods {
        if !restart::is_ready(pod) && !restart::is_terminating(pod) {
            delete_if_same_uid(&api, pod, PropagationPolicy::Background).await?;
        }
    }
    Ok(())
}

/// Renews only the server certificate and the copy of an own one, for a cluster whose spec is refused.
pub(super) async fn renew_certificate(context: &Context, observed: &Observed) -> Result<(), ReconcileError> {
    let now = clock::now_utc();
    let managed = material::renew(observed, now).map_err(internal)?;
    let own = OwnCertificate::renewed(observed, now);
    let made = material::Made {
        server: managed.is_some(),
        ..material::Made::default()
    };
    let renewed = managed.or_else(|| own.as_ref()?.in_use.clone());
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
    // The managed certificate may also stand in for an own one.
    let own = own.or_else(|| OwnCertificate::read(observed));
    let own = own.map(|own| own.entries(&renewed));
    let managed = made
        .server
        .then_some([("tls.crt", renewed.certificate), ("tls.key", renewed.key)]);
    for (key, text) in managed.into_iter().flatten().chain(own.into_iter().flatten()) {
        secret
            .data
            .get_or_insert_default()
            .insert(key.to_owned(), ByteString(text.into_bytes()));
    }
    apply_if_unchanged(&context.client, &Desired::new(&secret)?, Some(before)).await?;
    publish_events(context, observed, made).await;
    Ok(())
}

fn internal(error: material::MaterialError) -> ReconcileError {
    ReconcileError::Internal(error.to_string())
}

async fn publish_events(context: &Context, observed: &Observed, made: material::Made) {
    let cluster = &observed.cluster;
    let first = cluster
        .status
        .as_ref()
        .is_none_or(|status| status.cluster_id.is_none());
    if made.ca && !first {
        let note =
            "created a new CA; condition CaReplaced says by when all copies of the CA bundle must be renewed";
        context.events.warning(cluster, "CaMade", note).await;
    }
    if made.server && !first {
        context
            .events
            .normal(cluster, "CertificateMade", "created a new server certificate")
            .await;
    }
}
