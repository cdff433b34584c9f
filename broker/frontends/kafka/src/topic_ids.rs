//! The ids of topics: which id a client is told, and which topic an id stands for.
//!
//! Running clients have to outlive a restore and a recreation of their topic. So a client that refuses a changed id gets
//! [name ids](TopicId::name_id).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use felix_catalogue::Catalogue;
use felix_kafka_protocol::{ErrorCode, TopicId};
use parking_lot::Mutex;

use super::{
    client::{Client, stream_name},
    topics::pending::try_catch_up,
};

/// The id by which this client knows a topic.
pub(super) const fn seen_by(client: &Client, id: TopicId) -> TopicId {
    if client.peer.software.refuses_changed_ids() {
        id.name_id()
    } else {
        id
    }
}

/// The id of the topic with this name.
pub(super) fn of(client: &Client, catalogue: &Catalogue, name: &str) -> TopicId {
    let entry = catalogue.streams().get(name);
    entry.map_or(TopicId::NONE, |entry| {
        seen_by(client, TopicId::of(name, entry.created_at_ms))
    })
}

/// The topics by their name ids, and the version of the catalogue that had them. Without it, each Fetch would hash all names.
#[derive(Default)]
pub(super) struct NameIndex(Mutex<(u64, BTreeMap<TopicId, Arc<str>>)>);

/// The topic that a Fetch reads for this id. That may have been created again since, as with a Fetch that gives the name.
pub(super) fn name_to_fetch(client: &Client, id: TopicId) -> Option<Arc<str>> {
    let (version, names) = &mut *client.context.topic_names.0.lock();
    if !names.contains_key(&id.name_id()) {
        let catalogue = client.broker.catalogue().current();
        if std::mem::replace(version, catalogue.version()) != catalogue.version() {
            let topics = catalogue
                .streams()
                .keys()
                .filter(|name| stream_name(name).is_ok());
            *names = topics
                .map(|name| (TopicId::of(name, 0), name.as_str().into()))
                .collect();
        }
    }
    names.get(&id.name_id()).cloned()
}

/// Anybody can compute a name id, so only a client that knows the whole id learns from a refusal that its topic exists.
pub(super) fn hide_from_stranger(client: &Client, topic: &str, id: TopicId, error: ErrorCode) -> ErrorCode {
    let catalogue = client.broker.catalogue().current();
    let entry = catalogue.streams().get(topic);
    let knows_id = entry.is_some_and(|entry| TopicId::of(topic, entry.created_at_ms) == id);
    if error == ErrorCode::TopicAuthorizationFailed && !knows_id {
        return ErrorCode::UnknownTopicId;
    }
    error
}

/// The topics that some ids stand for.
pub(super) struct Names {
    pub(super) found: BTreeMap<TopicId, String>,
    /// The broker's catalogue may lack a topic that exists, so the client has to ask again for the other ids.
    pub(super) may_lag: bool,
}

/// The names of those of these topics that exist. It checks no rights.
pub(super) async fn names(client: &Client, ids: &BTreeSet<TopicId>) -> Names {
    let catalogue = client.broker.catalogue();
    let mut found = find(client, &catalogue.current(), ids);
    let mut may_lag = false;
    // Another broker may have told the id of a topic that this one has not heard of yet.
    if found.len() < ids.len() {
        may_lag = !try_catch_up(client).await;
        found = find(client, &catalogue.current(), ids);
    }
    Names { found, may_lag }
}

fn find(client: &Client, catalogue: &Catalogue, ids: &BTreeSet<TopicId>) -> BTreeMap<TopicId, String> {
    let all = catalogue
        .streams()
        .iter()
        .map(|(name, entry)| (seen_by(client, TopicId::of(name, entry.created_at_ms)), name));
    let asked = all.filter(|(id, name)| ids.contains(id) && stream_name(name).is_ok());
    asked
        .take(ids.len())
        .map(|(id, name)| (id, name.to_string()))
        .collect()
}
