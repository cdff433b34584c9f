//! The ids of topics: when clients are told them, and which topic an id stands for.

use std::collections::{BTreeMap, BTreeSet};

use felix_catalogue::Catalogue;
use felix_kafka::TopicId;
use felix_wire::ErrorCode;

use super::client::{Client, stream_name};
use crate::cluster::upgrade_gate::Feature;

/// False while a broker is older, or formats are held for a rollback. Older brokers tell no id, and franz-go ignores their metadata
/// for a topic whose id it has seen. A broker that is only down must not take the ids away.
pub(super) fn are_told(client: &Client) -> bool {
    let checked = client.broker.upgrade_gate.check(Feature::TopicIds);
    !checked.is_err_and(|error| error.refusal.code == ErrorCode::UpgradeInProgress)
}

/// The id of the topic with this name.
pub(super) fn of(catalogue: &Catalogue, name: &str) -> TopicId {
    let entry = catalogue.streams().get(name);
    entry.map_or(TopicId::NONE, |entry| TopicId::of(name, entry.created_at_ms))
}

/// The names of those of these topics that exist. It checks no rights.
pub(super) async fn names(client: &Client, ids: &BTreeSet<TopicId>) -> BTreeMap<TopicId, String> {
    let catalogue = &client.broker.catalogue;
    let found = find(&catalogue.current(), ids);
    // Another broker may have told the id of a topic that this one has not heard of yet.
    if found.len() < ids.len() && catalogue.catch_up().await.is_ok() {
        return find(&catalogue.current(), ids);
    }
    found
}

fn find(catalogue: &Catalogue, ids: &BTreeSet<TopicId>) -> BTreeMap<TopicId, String> {
    let all = catalogue
        .streams()
        .iter()
        .map(|(name, entry)| (TopicId::of(name, entry.created_at_ms), name));
    let asked = all.filter(|(id, name)| ids.contains(id) && stream_name(name).is_ok());
    asked
        .take(ids.len())
        .map(|(id, name)| (id, name.to_string()))
        .collect()
}
