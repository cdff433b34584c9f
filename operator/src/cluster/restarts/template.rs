//! Decides which pod template the StatefulSet gets, so that an upgrade of the operator restarts no broker. Pure.
//!
//! Another version of the operator may render another template for the same spec. A new template restarts every broker, which
//! empties its memory streams. So it waits for a restart that the user causes, by the spec or by an annotation.

use felix_crds::{AuthenticationKind, FelixClusterSpec};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Pod, PodTemplateSpec},
};
use kube::ResourceExt;
use serde_json::json;

use super::restart::is_ready;
use crate::{
    cluster::{
        build::{Change, Template, has_extra_certificate, has_peers, pod_template, refuses_anonymous},
        network::external_kafka::ExternalKafka,
        observed::Observed,
        validated::ValidatedCluster,
        volumes::offset_jumps,
    },
    k8s::{
        difference::hex_digest,
        names::{
            APPROVED_REVISION, BROKER_CONTAINER, RESTARTED_AT, ROLLOUT_RESTART, SPEC_GENERATION, SPEC_HASH,
            TEMPLATE_HASH, string_map,
        },
    },
};

/// Fields of the spec that do not affect pods. Whether `replicas` gives them peers, and `tls` a second certificate,
/// is read from the template, and so is whether `authentication` needs a restart. `external.kafka` is an exception.
const NOT_ABOUT_PODS: [&str; 14] = [
    "authentication",
    "backup",
    "clientService",
    "external",
    "limits",
    "networkPolicy",
    "paused",
    "recovery",
    "replicas",
    "restartApproval",
    "serviceAccount",
    "storage",
    "teams",
    "tls",
];

/// The number of hexadecimal digits of a revision.
const REVISION_DIGITS: usize = 10;

/// The template for the StatefulSet. A request for a restart approves the revision that comes with it, and no later one.
pub(crate) fn choose(live: Option<&StatefulSet>, cluster: &ValidatedCluster) -> Template {
    let mut chosen = live_or_new(live, cluster);
    if let Some(set) = live
        && let Some(before) = template_of(set)
    {
        let revision = revision(&chosen.pod, before);
        let request = restarted_at(&chosen.pod);
        let is_new_request =
            request != restarted_at(before) && request != set.annotations().get(RESTARTED_AT);
        if is_new_request || set.annotations().get(APPROVED_REVISION) == Some(&revision) {
            chosen.origin.insert(APPROVED_REVISION.to_owned(), revision);
        }
    }
    chosen
}

/// The template that a StatefulSet has, with its origin. So a wanted change is still wanted in the next reconcile. A request for a
/// restart is recorded with the revision that it has approved, since the kept template cannot show that it was seen.
pub(crate) fn keep(live: &StatefulSet, wanted: &Template) -> Option<Template> {
    let pod = template_of(live)?.clone();
    let mut origin = live.annotations().clone();
    origin.retain(|key, _| {
        [APPROVED_REVISION, SPEC_GENERATION, SPEC_HASH, TEMPLATE_HASH].contains(&key.as_str())
    });
    if let Some(request) = restarted_at(&wanted.pod).filter(|request| Some(*request) != restarted_at(&pod)) {
        origin.insert(RESTARTED_AT.to_owned(), request.clone());
        let approved = wanted.origin.get(APPROVED_REVISION);
        origin.extend(approved.map(|revision| (APPROVED_REVISION.to_owned(), revision.clone())));
    }
    Some(Template {
        pod,
        origin,
        change: Change::Nothing,
    })
}

/// Names the pods of a template once it is applied over `live`, whose annotation of `kubectl rollout restart` stays.
pub(crate) fn revision(template: &PodTemplateSpec, live: &PodTemplateSpec) -> String {
    let mut revision = hex_digest(&json!([hash_in(template), rollout_restart(live)]));
    revision.truncate(REVISION_DIGITS);
    revision
}

/// Decides between the template that the StatefulSet has and a new one.
fn live_or_new(live: Option<&StatefulSet>, cluster: &ValidatedCluster) -> Template {
    let mut pod = pod_template(cluster);
    let hash = hex_digest(&json!(pod));
    let metadata = pod.metadata.get_or_insert_default();
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(TEMPLATE_HASH.to_owned(), hash.clone());
    let mut origin = string_map([
        (SPEC_GENERATION, cluster.generation.to_string().as_str()),
        (SPEC_HASH, &cluster.pods_hash),
        (TEMPLATE_HASH, &hash),
    ]);
    let same = |key: &str| live.is_some_and(|set| set.annotations().get(key) == origin.get(key));
    // Adding the hash to a stored template that lacks it would restart the brokers.
    if same(TEMPLATE_HASH) && live.and_then(template_of).and_then(hash_in).is_some() {
        let change = Change::Nothing;
        return Template { pod, origin, change };
    }
    // The generation is compared too, because the default of a field that is new in this version changes the hash.
    let same_spec = same(SPEC_GENERATION) || same(SPEC_HASH);
    let before = live.and_then(|set| Some((set.annotations().get(TEMPLATE_HASH)?, template_of(set)?)));
    match before {
        // The image is compared, because the default image of a cluster that has never served changes with the operator's
        // settings.
        Some((hash, live))
            if same_spec
                && !cluster.restarts_to_open
                && image(live) == image(&pod)
                && restarted_at(live) == restarted_at(&pod)
                && offset_jumps::in_template(live) >= cluster.offset_jumps
                && has_extra_certificate(live.spec.as_ref()) == cluster.has_own_certificate
                && has_peers(live.spec.as_ref()) == cluster.has_peers() =>
        {
            origin.insert(TEMPLATE_HASH.to_owned(), hash.clone());
            Template {
                pod: live.clone(),
                origin,
                change: Change::Postponed,
            }
        }
        _ => Template {
            pod,
            origin,
            change: Change::Wanted,
        },
    }
}

/// Whether the brokers of an open cluster need a new template to admit their clients. Their versions decide, so that the older
/// brokers of such a cluster keep running, and a tag that has moved to a newer image is noticed.
pub(crate) fn restarts_to_open(observed: &Observed) -> bool {
    let live = observed.workload.stateful_set.as_ref().and_then(template_of);
    let pod = live.and_then(|template| template.spec.as_ref());
    let mut brokers = observed.cluster.status.iter().flat_map(|status| &status.brokers);
    observed.cluster.spec.authentication.kind == AuthenticationKind::None
        && brokers.any(|broker| refuses_anonymous(broker, pod))
}

/// Whether the StatefulSet can be recreated without an unrequested restart. It may hold the only copy of an older operator's
/// template, or of a restart request.
pub(crate) fn is_reproducible(observed: &Observed, cluster: &ValidatedCluster) -> bool {
    let live = observed.workload.stateful_set.as_ref();
    let is_from_spec = |template: &PodTemplateSpec| {
        rollout_restart(template).is_none()
            && restarted_at(template) == observed.cluster.annotations().get(RESTARTED_AT)
    };
    match choose(live, cluster).change {
        Change::Wanted => true,
        Change::Nothing => live.and_then(template_of).is_some_and(is_from_spec),
        Change::Postponed => false,
    }
}

/// A hash of the fields of a spec that affect pods.
pub(crate) fn pods_hash(spec: &FelixClusterSpec) -> String {
    let external_kafka = ExternalKafka::of(spec.external.as_ref());
    // It makes no difference to a pod how a size is spelled, or whether it is the default.
    let [receive, send] = spec.udp_buffers.clone().unwrap_or_default().requested();
    let mut spec = json!(spec);
    spec["udpBuffers"] = json!({ "receiveBytes": receive, "sendBytes": send });
    if let Some(fields) = spec.as_object_mut() {
        fields.retain(|field, _| !NOT_ABOUT_PODS.contains(&field.as_str()));
        fields.extend(external_kafka.map(|kafka| ("externalKafka".to_owned(), json!(kafka.setting()))));
    }
    hex_digest(&spec)
}

/// The template that a StatefulSet has.
pub(crate) fn template_of(stateful_set: &StatefulSet) -> Option<&PodTemplateSpec> {
    Some(&stateful_set.spec.as_ref()?.template)
}

/// Whether a pod was created from the StatefulSet's template, ignoring what Kubernetes adds to either. The hash that a pod
/// inherits decides.
pub(crate) fn is_made_from_template(pod: &Pod, stateful_set: &StatefulSet) -> bool {
    template_of(stateful_set).is_some_and(|template| {
        pod.annotations().get(TEMPLATE_HASH) == hash_in(template)
            && pod.annotations().get(ROLLOUT_RESTART) == rollout_restart(template)
    })
}

/// When `kubectl rollout restart` was last run.
fn rollout_restart(template: &PodTemplateSpec) -> Option<&String> {
    template
        .metadata
        .as_ref()?
        .annotations
        .as_ref()?
        .get(ROLLOUT_RESTART)
}

/// The hash that an operator has written into a template.
fn hash_in(template: &PodTemplateSpec) -> Option<&String> {
    template
        .metadata
        .as_ref()?
        .annotations
        .as_ref()?
        .get(TEMPLATE_HASH)
}

/// The image of the brokers in a template.
pub(crate) fn image(template: &PodTemplateSpec) -> Option<&String> {
    let mut containers = template.spec.as_ref()?.containers.iter();
    containers
        .find(|container| container.name == BROKER_CONTAINER)?
        .image
        .as_ref()
}

/// The image of each broker that is ready.
pub(crate) fn serving_images(pods: &[Pod]) -> Vec<String> {
    let ready = pods.iter().filter(|pod| is_ready(pod));
    let containers = ready
        .filter_map(|pod| pod.spec.as_ref())
        .flat_map(|spec| &spec.containers);
    containers
        .filter(|container| container.name == BROKER_CONTAINER)
        .filter_map(|broker| broker.image.clone())
        .collect()
}

/// The value of the annotation that last requested a restart.
pub(crate) fn restarted_at(template: &PodTemplateSpec) -> Option<&String> {
    template
        .metadata
        .as_ref()?
        .annotations
        .as_ref()?
        .get(RESTARTED_AT)
}
