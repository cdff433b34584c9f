//! Kept streams: those that stay on the brokers after their FelixStream was deleted with `deletionPolicy: Retain`. Clients can
//! still use them, so the status of the FelixCluster lists them. An annotation on it deletes those that it names.
//!
//! The status also lists the other streams without a FelixStream that applications use: the topics of Kafka's clients.

use std::collections::BTreeSet;

use felix_admin::{KAFKA_OWNER, StreamList};
use felix_crds::{FelixCluster, FelixClusterStatus};
use kube::{Api, ResourceExt, api::ListParams};
use serde_json::json;

use super::admin_connection::any_broker;
use crate::{
    brokers::{
        api::{BrokerApi, BrokerApiError},
        version,
    },
    k8s::{
        api_error::is_not_found,
        apply::merge_patch,
        names::{ClusterNames, DELETE_STREAMS, FIELD_MANAGER, owner_of, stream_name},
    },
    runtime::{context::Context, retry::ReconcileError},
};

/// Maximum number of names in a status.
const MAX_NAMES: usize = 100;
/// Maximum number of bytes of names in an event, whose note is limited to 1,000 bytes.
const MAX_NAME_BYTES_IN_EVENT: usize = 250;

/// The FelixStreams of a cluster.
struct Objects {
    /// The team and the name that each of their streams has at the broker.
    names: BTreeSet<(Option<String>, String)>,
    /// Their owner strings, as the broker records them.
    owners: BTreeSet<String>,
}

impl Objects {
    async fn of(context: &Context, names: &ClusterNames) -> Result<Self, kube::Error> {
        let api = context.streams_for_cluster(names);
        let all = api.list(&ListParams::default()).await?;
        let mut found = Self {
            names: BTreeSet::new(),
            owners: BTreeSet::new(),
        };
        for object in &all.items {
            let namespace = object.namespace().unwrap_or_default();
            let name = match &object.0 {
                Ok(stream) if ClusterNames::of_stream(stream) == *names => stream_name(stream),
                Ok(_) => continue,
                // An unreadable FelixStream may belong to any cluster, so it counts, under its own name.
                Err(_) => object.name_any(),
            };
            found.owners.insert(owner_of(&namespace, &object.name_any()));
            let team = (namespace != names.namespace()).then_some(namespace);
            found.names.insert((team, name));
        }
        Ok(found)
    }
}

/// The names of the streams without a FelixStream. A stream with another kind of owner belongs to a user of the admin API, and is
/// left out.
fn without_object(held: &StreamList, objects: &Objects) -> Vec<String> {
    let left = held.streams.iter().filter(|stream| {
        let of_an_object = stream
            .owner
            .as_ref()
            .is_none_or(|owner| owner.starts_with("FelixStream/"));
        of_an_object
            && !objects
                .names
                .contains(&(stream.spec.team.clone(), stream.name.clone()))
    });
    let mut names: Vec<String> = left.map(|stream| stream.name.clone()).collect();
    names.sort();
    names
}

/// The names of the streams that Kafka's clients own.
fn of_clients(held: &StreamList) -> Vec<String> {
    let owned = held
        .streams
        .iter()
        .filter(|stream| stream.owner.as_deref() == Some(KAFKA_OWNER));
    owned.map(|stream| stream.name.clone()).collect()
}

/// The number of the names unless it is 0, and as many of them as a status takes.
fn count_and_first(mut names: Vec<String>) -> (Option<i32>, Vec<String>) {
    let count = i32::try_from(names.len()).ok().filter(|count| *count > 0);
    names.truncate(MAX_NAMES);
    (count, names)
}

/// Writes the kept streams and those of Kafka's clients into a status. `held` must be read before the FelixStreams, because a new stream
/// has its FelixStream first.
pub(crate) async fn list(
    context: &Context,
    names: &ClusterNames,
    held: &StreamList,
    status: &mut FelixClusterStatus,
) -> Result<(), kube::Error> {
    let kept = if held.streams.is_empty() {
        Vec::new()
    } else {
        without_object(held, &Objects::of(context, names).await?)
    };
    (status.kept_stream_count, status.kept_streams) = count_and_first(kept);
    (status.client_stream_count, status.client_streams) = count_and_first(of_clients(held));
    Ok(())
}

/// Updates the list after a FelixStream was deleted or has adopted a stream. `broker` is one of the cluster's.
pub(crate) async fn refresh(
    context: &Context,
    names: &ClusterNames,
    broker: &BrokerApi,
) -> Result<(), ReconcileError> {
    let api: Api<FelixCluster> = context.api(names.namespace());
    let cluster = api.get_opt(names.cluster()).await?;
    let Some(cluster) = cluster.filter(|cluster| cluster.metadata.deletion_timestamp.is_none()) else {
        return Ok(());
    };
    // Without a status, or with the default one, the cluster's first reconcile is still to come.
    let Some(before) = cluster
        .status
        .as_ref()
        .filter(|status| status.observed_generation != Some(0))
    else {
        return Ok(());
    };
    let mut after = before.clone();
    list(context, names, &broker.streams().await?, &mut after).await?;
    if crate::runtime::status::write(&api, &cluster, Some(before), &after).await? {
        publish_event(context, &cluster, &after).await;
    }
    Ok(())
}

/// Writes an event about the streams that are listed for the first time.
pub(crate) async fn publish_event(context: &Context, cluster: &FelixCluster, after: &FelixClusterStatus) {
    let before = cluster
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.kept_streams);
    let new: Vec<&String> = after
        .kept_streams
        .iter()
        .filter(|name| !before.contains(name))
        .collect();
    let mut remaining = MAX_NAME_BYTES_IN_EVENT;
    let named: Vec<&str> = new
        .iter()
        .map(|name| name.as_str())
        .take_while(|name| {
            let fits = name.len() <= remaining;
            remaining = remaining.saturating_sub(name.len() + 1);
            fits
        })
        .collect();
    if named.is_empty() {
        return;
    }
    let names = named.join(",");
    let more = match new.len() - named.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let note = format!(
        "the brokers keep streams whose FelixStreams were deleted: {names}{more}. Clients can still use them. To delete them with their \
         records: {}",
        how_to_delete(
            &cluster.namespace().unwrap_or_default(),
            &cluster.name_any(),
            &names
        ),
    );
    context.events.normal(cluster, "StreamsKept", note).await;
}

/// The command that deletes streams with their records.
pub(crate) fn how_to_delete(namespace: &str, cluster: &str, names: &str) -> String {
    format!(
        "kubectl annotate felixcluster {cluster} --namespace {namespace} --overwrite {DELETE_STREAMS}={names}"
    )
}

/// Deletes the streams that the annotation names, and then removes the annotation. It stays while no broker is ready, or one is
/// too old.
pub(crate) async fn delete_requested(
    context: &Context,
    cluster: &mut FelixCluster,
) -> Result<(), ReconcileError> {
    let Some(asked) = cluster.annotations().get(DELETE_STREAMS).cloned() else {
        return Ok(());
    };
    if version::too_old_in_status(cluster).is_some() {
        return Ok(());
    }
    let names = ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any());
    let Some(broker) = any_broker(context, &names, None).await? else {
        return Ok(());
    };
    let objects = Objects::of(context, &names).await?;
    for stream in asked.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        delete(context, cluster, &objects, &broker, stream).await?;
    }
    let body = json!({ "metadata": {
        "resourceVersion": cluster.resource_version(), "annotations": { DELETE_STREAMS: null },
    } });
    let api: Api<FelixCluster> = context.api(names.namespace());
    match merge_patch(&api, names.cluster(), &body).await {
        Ok(changed) => *cluster = changed,
        Err(error) if is_not_found(&error) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Deletes a stream unless an existing FelixStream owns it.
async fn delete(
    context: &Context,
    cluster: &FelixCluster,
    objects: &Objects,
    broker: &BrokerApi,
    stream: &str,
) -> Result<(), ReconcileError> {
    let events = &context.events;
    let Some(found) = broker.stream(stream).await? else {
        let note = format!("{DELETE_STREAMS}: the brokers hold no stream {stream}");
        events.warning(cluster, "NoSuchStream", note).await;
        return Ok(());
    };
    if let Some(owner) = found
        .stream
        .owner
        .as_ref()
        .filter(|owner| objects.owners.contains(*owner))
    {
        let note = format!(
            "{DELETE_STREAMS}: stream {stream} belongs to {owner}; set deletionPolicy: Delete there and delete that object"
        );
        events.warning(cluster, "StreamInUse", note).await;
        return Ok(());
    }
    let owner = found.stream.owner.as_deref().unwrap_or(FIELD_MANAGER);
    tracing::info!(stream, cluster = %cluster.name_any(), "deleting a stream as its cluster's annotation asks");
    match broker
        .delete_stream(stream, owner, Some(found.catalogue_version))
        .await
    {
        Ok(_) | Err(BrokerApiError::Rejected { status: 404, .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let note = format!("deleted stream {stream} with its records");
    events.normal(cluster, "StreamDeleted", note).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_is_what_no_object_stands_for_whoever_is_recorded_as_its_owner() {
        let held: StreamList = serde_json::from_value(json!({ "catalogueVersion": 1, "streams": [
            { "name": "released", "owner": null, "incarnation": "1" },
            { "name": "gone", "owner": "FelixStream/ns/gone" },
            { "name": "used", "owner": "FelixStream/ns/used" },
            { "name": "about-to-be-adopted", "owner": null },
            { "name": "of-a-script", "owner": "somebody" },
            { "name": "topic", "owner": "kafka" },
        ] }))
        .unwrap();
        let objects = Objects {
            names: BTreeSet::from(["used", "about-to-be-adopted"].map(|name| (None, name.to_owned()))),
            owners: BTreeSet::new(),
        };
        assert_eq!(without_object(&held, &objects), ["gone", "released"]);
        assert_eq!(of_clients(&held), ["topic"]);
    }
}
