//! Lets a FelixStream adopt the topic that a Kafka client has created under its name. The topic keeps its records.
//!
//! A team deploys its programs and its FelixStreams together, in any order. So its new topic is adopted at once, unless the spec
//! would keep fewer records. Any other topic may be somebody else's data, and needs an annotation.

use felix_admin::{Compaction, KAFKA_OWNER, PutStream, Stream, StreamResponse, StreamSpec};
use felix_crds::{DeletionPolicy, FelixStream};
use felix_fields::{MAX_AGE_SECONDS, exact_age};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::json;

use super::{plan::ValidatedStream, status::RENAME};
use crate::{
    brokers::api::{BrokerApi, BrokerApiError},
    k8s::names::{ADOPT_TOPIC, DELETE_STREAMS},
};

/// The age up to which a topic counts as part of the same deployment as its FelixStream.
const NEW_TOPIC: SignedDuration = SignedDuration::from_hours(1);

/// Whether Kafka's clients own the stream, and it is on the same side of the teams' borders as the FelixStream.
pub(super) fn is_candidate(wanted: &ValidatedStream, held: &Stream) -> bool {
    held.owner.as_deref() == Some(KAFKA_OWNER) && held.spec.team == wanted.settings.team
}

/// Why the FelixStream may not adopt the topic, with the remedies. Pure.
pub(super) fn obstacle(
    stream: &FelixStream,
    wanted: &ValidatedStream,
    topic: &Stream,
    now: Timestamp,
) -> Option<String> {
    let name = &wanted.name;
    let delete = if stream.team().is_some() {
        "through Kafka's admin client".to_owned()
    } else {
        format!("by the annotation {DELETE_STREAMS}={name} on the FelixCluster")
    };
    let explain = |problem: String| {
        format!(
            "a Kafka client has created the topic {name}{problem}. Otherwise {RENAME}, or stop the topic's clients and delete it with \
             its records {delete}"
        )
    };
    let fixed = fixed_differences(stream, &wanted.settings, &topic.spec).join(", ");
    if !fixed.is_empty() {
        return Some(explain(format!(
            " with {fixed}. To adopt it with its records, delete this FelixStream, which leaves the topic alone, and create it with \
             these values"
        )));
    }
    // The consent names the incarnation, so that it does not cover a later topic of this name.
    if stream.annotations().get(ADOPT_TOPIC) == Some(&topic.incarnation) {
        return None;
    }
    let mut risks = Vec::new();
    if stream.team().is_none() || !is_new(topic, now) {
        risks.push(match wanted.deletion_policy {
            DeletionPolicy::Delete => "deleting this FelixStream would then delete its records".to_owned(),
            DeletionPolicy::Retain => "Kafka's clients could then no longer change or delete it".to_owned(),
        });
    }
    let longer = longer_retention(&wanted.settings, topic).join(", ");
    if !longer.is_empty() {
        risks.push(format!(
            "the spec would delete records that the topic keeps with {longer}"
        ));
    }
    (!risks.is_empty()).then(|| {
        explain(format!(
            ". It is not adopted, because {}. To adopt it anyway: kubectl annotate felixstream {} --namespace {} --overwrite \
             {ADOPT_TOPIC}={}",
            risks.join(", and "),
            stream.name_any(),
            stream.namespace().unwrap_or_default(),
            topic.incarnation
        ))
    })
}

fn is_new(topic: &Stream, now: Timestamp) -> bool {
    let created = topic.created_at.parse::<Timestamp>();
    topic.restored_at.is_none() && created.is_ok_and(|created| now.duration_since(created) < NEW_TOPIC)
}

/// The topic's values that differ from the spec and cannot follow it. Missing shards are added after the adoption.
fn fixed_differences(stream: &FelixStream, wanted: &StreamSpec, held: &StreamSpec) -> Vec<String> {
    let is_compacted = held.compaction.is_some();
    let fields = [
        ("class", held.class != wanted.class, json!(held.class)),
        (
            "syncInterval",
            held.sync_interval_seconds != wanted.sync_interval_seconds,
            json!(held.sync_interval_seconds.map(exact_age)),
        ),
        (
            "partitioner",
            held.partitioner != wanted.partitioner,
            json!(held.partitioner),
        ),
        (
            "compacted",
            is_compacted != wanted.compaction.is_some(),
            json!(is_compacted),
        ),
        (
            "shards",
            held.shards > stream.spec.shards.unsigned_abs(),
            json!(held.shards),
        ),
    ];
    let different = fields.into_iter().filter(|(_, differs, _)| *differs);
    different
        .map(|(field, _, value)| format!("{field}: {value}").replace('"', ""))
        .collect()
}

/// The topic's limits that keep more than those of the spec.
fn longer_retention(wanted: &StreamSpec, topic: &Stream) -> Vec<String> {
    let mut longer = Vec::new();
    let age = topic.spec.retention_age();
    if age > wanted.retention_age() {
        longer.push(format!("retention.age: {}", exact_age(age)));
    }
    let most_bytes = topic.retention_bytes().into_iter().chain(topic.max_bytes()).min();
    match (wanted.retention.bytes, most_bytes) {
        (Some(limit), Some(bytes)) if bytes > limit => longer.push(format!("retention.bytes: {bytes}")),
        (Some(_), None) => longer.push("no retention.bytes".to_owned()),
        _ => {}
    }
    let deletion_age = |spec: &StreamSpec| {
        let seconds = spec.compaction.and_then(Compaction::expiry_seconds);
        seconds.unwrap_or(MAX_AGE_SECONDS)
    };
    let age = deletion_age(&topic.spec);
    if age > deletion_age(wanted) {
        longer.push(format!("deletionRetention: {}", exact_age(age)));
    }
    longer
}

/// Takes the topic from Kafka's clients, so that the next put adopts it. It gets the spec first: if the broker refuses that, for
/// example because of the team's budget, the topic stays theirs.
pub(super) async fn release(
    wanted: &ValidatedStream,
    topic: &StreamResponse,
    broker: &BrokerApi,
) -> Result<StreamResponse, BrokerApiError> {
    tracing::info!(stream = %wanted.name, owner = %wanted.owner, "adopting a topic");
    let request = PutStream {
        owner: KAFKA_OWNER.to_owned(),
        catalogue_version: Some(topic.catalogue_version),
        spec: wanted.settings.replacing(&topic.stream.spec),
    };
    let mut changed = broker.put_stream(&wanted.name, &request).await?;
    let released = broker
        .release_stream(&wanted.name, KAFKA_OWNER, Some(changed.catalogue_version))
        .await?;
    changed.catalogue_version = released.catalogue_version;
    changed.stream.owner = None;
    Ok(changed)
}
