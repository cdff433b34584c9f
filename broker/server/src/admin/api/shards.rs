//! `GET /api/v1/streams/{name}/shards`: the state, the offsets and the placement of each shard, collected from all brokers.

use std::collections::BTreeMap;

use axum::{
    Json,
    extract::{Path, State},
};
use felix_admin::{Placement, Shard, ShardList};
use felix_catalogue::hosts_coordinator;

use super::{Api, error::ApiError};
use crate::{
    context::BrokerContext,
    peers::requests::ListShards,
    service::{peers::request_all_peers, shard_report},
    shards::streams::Stream,
};

/// One for each shard. `None` without peers, or if the stream was deleted meanwhile.
fn placements(broker: &BrokerContext, stream: &Stream) -> Option<Vec<Placement>> {
    let cluster = broker.cluster.as_ref()?;
    let catalogue = broker.catalogue.current();
    let entry = catalogue.streams().get(stream.name().as_str())?;
    let contact = |key| catalogue.members().get(&key).map(|member| &member.contact);
    let id = |key| contact(key).map(|contact| contact.id.clone());
    let leader_stays = hosts_coordinator(stream.name().as_str());
    let placements = entry
        .shards
        .iter()
        .zip(cluster.leaders_of(entry))
        .map(|(shard, leader)| Placement {
            leader: leader.and_then(id),
            leader_name: leader.and_then(contact).map(|contact| contact.name.clone()),
            preferred_leader: shard
                .replicas
                .as_ref()
                .and_then(|_| id(leader.filter(|_| leader_stays).unwrap_or(shard.broker))),
            replicas: shard.holders().filter_map(id).collect(),
            moving: shard.is_moving(),
            incarnation: stream.incarnation_of(shard.incarnation_version).to_string(),
        });
    Some(placements.collect())
}

/// Lists all shards. One is `waiting` if no broker reports it.
pub(super) async fn list(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<ShardList>, ApiError> {
    let broker = &api.broker;
    let stream = &api.live_stream(&name)?;
    let mut parts = request_all_peers(broker, &ListShards(stream.name().to_string())).await;
    parts.push(shard_report::local(broker, stream).await);
    let mut reported: BTreeMap<_, _> = parts
        .into_iter()
        .flat_map(|part| part.shards)
        .map(|view| (view.shard, view))
        .collect();
    let mut placements = placements(broker, stream).into_iter().flatten();
    let shards = (0..stream.shard_count()).map(|number| {
        let shard = number as usize;
        let waiting = || Shard {
            shard,
            state: "waiting".to_owned(),
            ..Shard::default()
        };
        Shard {
            placement: placements.next(),
            ..reported.remove(&shard).unwrap_or_else(waiting)
        }
    });
    Ok(Json(ShardList {
        shards: shards.collect(),
    }))
}
