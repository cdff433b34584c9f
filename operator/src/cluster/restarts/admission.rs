//! Asks Kubernetes whether it would accept and start the successor of a pod, before a broker stops for it. It writes nothing.

use felix_crds::Reason;
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{
            ConfigMap, KeyToPath, PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, PodSpec,
            PodTemplateSpec, ResourceQuota, Secret, Volume,
        },
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Resource as _, ResourceExt,
    api::{ListParams, PostParams},
};

use super::{restart::REVISION_LABEL, scheduling};
use crate::{
    cluster::{observed::Workload, validated::ValidatedCluster},
    k8s::{
        api_error::{is_conflict, is_denied, is_forbidden, message},
        names::{CLAIM_TEMPLATE, ClusterNames, string_map},
        quota,
    },
    runtime::{context::Context, failure::Obstacle},
};

/// Why a broker must not stop for a new pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// Kubernetes would refuse the pod, or could not start it.
    Refused(String),
    /// The operator is not allowed to find out.
    Unchecked(String),
}

impl Objection {
    /// The objection in the form of a condition.
    pub(crate) fn obstacle(&self) -> Obstacle {
        let message = match self {
            Self::Refused(why) => format!(
                "no broker is restarted, because Kubernetes would refuse its new pod, or could not start it: {why}. The restart \
                 goes on once you have corrected that, or the spec"
            ),
            Self::Unchecked(why) => format!(
                "no broker that serves is restarted, because the operator cannot try its new pod in a dry run: {why}. Its role needs \
                 the rights to create pods and to list resourcequotas, and webhooks must support dry runs"
            ),
        };
        Obstacle {
            reason: Reason::PodRefused,
            message,
        }
    }
}

/// Tries the pod that `set` would create from `template` in the place of `old`.
pub(crate) async fn check(
    context: &Context,
    names: &ClusterNames,
    set: &StatefulSet,
    template: &PodTemplateSpec,
    old: &Pod,
) -> Result<Option<Objection>, kube::Error> {
    let namespace = names.namespace();
    for reference in template.spec.iter().flat_map(references) {
        if let Some(missing) = reference.missing(context, namespace).await? {
            return Ok(Some(Objection::Refused(missing)));
        }
    }
    let new = successor(names, set, template, old);
    let dry_run = PostParams {
        dry_run: true,
        field_manager: None,
    };
    let Err(error) = context.api::<Pod>(namespace).create(&dry_run, &new).await else {
        return Ok(None);
    };
    // The API server looks at the name last, so every policy has admitted the pod.
    if is_conflict(&error) {
        return Ok(None);
    }
    let why = message(&error);
    // A webhook that is down causes an internal error, and would do so for the real pod.
    if !is_denied(&error) && !why.contains("failed calling webhook") {
        return Err(error);
    }
    if why.contains("cannot create resource \"pods\"") || why.contains("does not support dry run") {
        return Ok(Some(Objection::Unchecked(why)));
    }
    // Quotas are checked after all other policies.
    if why.contains("is forbidden: exceeded quota: ") {
        let old = Vec::from_iter(&old.spec);
        return check_quotas(context, namespace, &old, 0, template).await;
    }
    Ok(Some(Objection::Refused(why)))
}

/// Looks for room for the successors of all pods, on their nodes and in the quotas. Room for some would leave the others with a
/// template from which they cannot return.
pub(crate) async fn check_room(
    context: &Context,
    cluster: &ValidatedCluster,
    workload: &Workload,
    template: &PodTemplateSpec,
) -> Result<Option<Objection>, kube::Error> {
    let names = &cluster.names;
    let mut old = Vec::new();
    let mut missing = 0;
    for ordinal in 0..cluster.replicas {
        let Some(pod) = workload.pod(&names.pod(ordinal)) else {
            missing += 1;
            continue;
        };
        old.extend(&pod.spec);
        if let Some((claim, new)) = workload.claim(&names.claim(ordinal)).zip(template.spec.as_ref())
            && let Some(why) = scheduling::too_large(context, claim, new).await?
        {
            return Ok(Some(Objection::Refused(why)));
        }
    }
    check_quotas(context, names.namespace(), &old, missing, template).await
}

async fn check_quotas(
    context: &Context,
    namespace: &str,
    old: &[&PodSpec],
    missing: u32,
    template: &PodTemplateSpec,
) -> Result<Option<Objection>, kube::Error> {
    let quotas = match context
        .api::<ResourceQuota>(namespace)
        .list(&ListParams::default())
        .await
    {
        Err(error) if is_forbidden(&error) => return Ok(Some(Objection::Unchecked(message(&error)))),
        result => result?,
    };
    let shortage = |quota| quota::shortage(quota, old, missing, template.spec.as_ref()?);
    Ok(quotas.iter().find_map(shortage).map(Objection::Refused))
}

/// The pod as the StatefulSet controller would create it.
fn successor(names: &ClusterNames, set: &StatefulSet, template: &PodTemplateSpec, old: &Pod) -> Pod {
    let name = old.name_any();
    let ordinal = names.ordinal(&name).unwrap_or_default();
    let revision = set
        .status
        .as_ref()
        .and_then(|status| status.update_revision.as_deref());
    let mut metadata = template.metadata.clone().unwrap_or_default();
    metadata.labels.get_or_insert_default().extend(string_map([
        ("statefulset.kubernetes.io/pod-name", name.as_str()),
        ("apps.kubernetes.io/pod-index", &ordinal.to_string()),
        (REVISION_LABEL, revision.unwrap_or_default()),
    ]));
    metadata.name = Some(name.clone());
    metadata.generate_name = Some(format!("{}-", names.broker()));
    // Blocking the owner's deletion would need a right to its finalizers.
    let owner = set.controller_owner_ref(&());
    metadata.owner_references = owner.map(|owner| {
        vec![OwnerReference {
            block_owner_deletion: None,
            ..owner
        }]
    });
    let mut spec = template.spec.clone().unwrap_or_default();
    spec.hostname = Some(name);
    spec.subdomain = Some(names.headless_service());
    let claim = Volume {
        name: CLAIM_TEMPLATE.to_owned(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: names.claim(ordinal),
            read_only: None,
        }),
        ..Volume::default()
    };
    spec.volumes.get_or_insert_default().insert(0, claim);
    Pod {
        metadata,
        spec: Some(spec),
        status: None,
    }
}

/// An object without which a pod is admitted, but does not start.
enum Reference<'a> {
    Secret(&'a str, Vec<&'a String>),
    ConfigMap(&'a str, Vec<&'a String>),
    Claim(&'a str),
}

/// What the user's additions refer to. The operator's own files are in a projected volume.
fn references(pod: &PodSpec) -> Vec<Reference<'_>> {
    fn keys(items: Option<&Vec<KeyToPath>>) -> Vec<&String> {
        items.into_iter().flatten().map(|item| &item.key).collect()
    }
    let mut found = Vec::new();
    let variables = pod
        .containers
        .iter()
        .flat_map(|container| container.env.iter().flatten());
    for source in variables.filter_map(|variable| variable.value_from.as_ref()) {
        if let Some(key) = &source.secret_key_ref
            && key.optional != Some(true)
        {
            found.push(Reference::Secret(&key.name, vec![&key.key]));
        }
        if let Some(key) = &source.config_map_key_ref
            && key.optional != Some(true)
        {
            found.push(Reference::ConfigMap(&key.name, vec![&key.key]));
        }
    }
    for volume in pod.volumes.iter().flatten() {
        if let Some(secret) = &volume.secret
            && let Some(name) = &secret.secret_name
            && secret.optional != Some(true)
        {
            found.push(Reference::Secret(name, keys(secret.items.as_ref())));
        }
        if let Some(map) = &volume.config_map
            && map.optional != Some(true)
        {
            found.push(Reference::ConfigMap(&map.name, keys(map.items.as_ref())));
        }
        if let Some(claim) = &volume.persistent_volume_claim {
            found.push(Reference::Claim(&claim.claim_name));
        }
    }
    found
}

impl Reference<'_> {
    /// Says what does not exist: the object, one of its keys, or the volume of a claim.
    async fn missing(&self, context: &Context, namespace: &str) -> Result<Option<String>, kube::Error> {
        let (kind, name, needed, present): (_, _, &[&String], Option<Vec<String>>) = match self {
            Self::Secret(name, keys) => {
                let secret = context.api::<Secret>(namespace).get_opt(name).await?;
                let present = secret.map(|secret| secret.data.unwrap_or_default().into_keys().collect());
                ("Secret", name, keys, present)
            }
            Self::ConfigMap(name, keys) => {
                let map = context.api::<ConfigMap>(namespace).get_opt(name).await?;
                let present = map.map(|map| {
                    let binary = map.binary_data.unwrap_or_default().into_keys();
                    map.data.unwrap_or_default().into_keys().chain(binary).collect()
                });
                ("ConfigMap", name, keys, present)
            }
            Self::Claim(name) => {
                let claim = context
                    .api::<PersistentVolumeClaim>(namespace)
                    .get_opt(name)
                    .await?;
                if let Some(staying) = claim.filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
                    return scheduling::unusable(context, &staying).await;
                }
                ("PersistentVolumeClaim", name, &[], None)
            }
        };
        let Some(present) = present else {
            return Ok(Some(format!("{kind} {name} does not exist")));
        };
        let absent = needed.iter().find(|key| !present.contains(key));
        Ok(absent.map(|key| format!("{kind} {name} has no key {key:?}")))
    }
}
