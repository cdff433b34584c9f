//! The ids of topics: which id a client is told, and which topic an id stands for.
//!
//! Running clients have to outlive a restore and a recreation of their topic. So a client that refuses a changed id gets
//! [name ids](TopicId::name_id).

use std::collections::{BTreeMap, BTreeSet};

use felix_catalogue::Catalogue;
use felix_kafka_protocol::TopicId;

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
