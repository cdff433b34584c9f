//! Metadata: the brokers, and the leaders of the streams that a client may use.

use std::collections::BTreeSet;

use felix_broker_service::{
    access::{Action, find_stream},
    streams::Stream,
};
use felix_catalogue::{Catalogue, StreamEntry, kafka_node_id};
use felix_kafka_protocol::{
    ErrorCode, Refusal, TopicId,
    messages::metadata::{Broker, MetadataRequest, MetadataResponse, PartitionMetadata, TopicMetadata},
};
use felix_wire::ShardId;

use super::{
    brokers,
    client::{Client, stream_name},
    topic_ids,
    topics::{
        create::create_missing,
        pending::{PendingTopics, try_catch_up},
    },
};

pub(super) async fn metadata(client: &Client, request: MetadataRequest) -> MetadataResponse {
    let context = &client.broker;
    if request.topics.is_none() {
        // The client may just have created a topic through another broker.
        try_catch_up(client).await;
        // The response may have megabytes, and counts like a read of the log until it is sent.
        context.disk_reads().wait_for_capacity().await;
    }
    let is_listing = request.topics.is_none();
    let mut names = request.topics.unwrap_or_else(|| permitted_topics(client));
    let mut pending = PendingTopics::catch_up(client, &names).await;
    if request.allows_creation && client.context.topics.are_auto_created && !is_listing {
        pending.postponed = create_missing(client, &names).await;
    }
    let ids = BTreeSet::from_iter(request.topic_ids);
    let names_of_ids = topic_ids::names(client, &ids).await;
    let brokers = brokers::list(client);
    let catalogue = context.catalogue().current();
    if is_listing {
        names.retain(|name| catalogue.streams().contains_key(name));
    }
    // A name that is repeated must not multiply the response.
    names.sort_unstable();
    names.dedup();
    let describe = |name: &str| -> Result<_, Refusal> {
        let stream = find_stream(context, &client.session, &stream_name(name)?, Action::Metadata)?;
        let shards = (0..stream.shard_count()).map(ShardId);
        Ok(shards
            .map(|shard| partition(&catalogue, &brokers, &stream, shard))
            .collect())
    };
    let by_name = names.into_iter().map(|name| {
        let partitions = describe(&name).map_err(|refusal| pending.explain(client, &name, refusal.code));
        let id = if partitions.is_ok() {
            topic_ids::of(client, &catalogue, &name)
        } else {
            TopicId::NONE
        };
        TopicMetadata {
            name: Some(name),
            id,
            partitions,
        }
    });
    let by_id = ids.into_iter().map(|id| {
        let name = names_of_ids.found.get(&id);
        let partitions = match name {
            Some(name) => describe(name).map_err(|refusal| pending.explain(client, name, refusal.code)),
            None if names_of_ids.may_lag => Err(ErrorCode::LeaderNotAvailable),
            None => Err(ErrorCode::UnknownTopicId),
        };
        TopicMetadata {
            name: name.filter(|_| partitions.is_ok()).cloned(),
            id,
            partitions,
        }
    });
    MetadataResponse {
        topics: by_name.chain(by_id).collect(),
        cluster_id: context.identity().cluster_id.clone(),
        // Any broker takes what clients send to the controller.
        controller_id: brokers.first().map_or(-1, |broker| broker.node_id),
        brokers,
    }
}

/// They come from the catalogue, because the live streams lag behind it, and some clients look for their topic only in this list.
fn permitted_topics(client: &Client) -> Vec<String> {
    let catalogue = client.broker.catalogue().current();
    // The names of internal streams are not valid for clients.
    let is_permitted =
        |name: &&String| stream_name(name).is_ok_and(|name| client.session.may(&name, Action::Metadata));
    catalogue.streams().keys().filter(is_permitted).cloned().collect()
}

fn partition(
    catalogue: &Catalogue,
    brokers: &[Broker],
    stream: &Stream,
    shard: ShardId,
) -> PartitionMetadata {
    let is_listed = |id: &i32| brokers.iter().any(|broker| broker.node_id == *id);
    let entry = catalogue.streams().get(stream.name().as_str());
    let holders = entry
        .and_then(|entry| entry.shards.get(shard.0 as usize))
        .into_iter()
        .flat_map(|shard| shard.holders());
    let leader = stream
        .location(shard)
        .map(|location| kafka_node_id(location.broker));
    let mut replicas = Vec::from_iter(holders.map(kafka_node_id));
    // Tools take the length of this list for the replication factor, so it stays the same during a move.
    let factor = entry.map_or(0, StreamEntry::listed_replicas);
    if replicas.len() > factor {
        replicas.sort_by_key(|id| (Some(*id) != leader, !is_listed(id), *id));
        replicas.dedup();
        replicas.truncate(factor);
    }
    let (online, offline) = replicas.into_iter().partition(is_listed);
    PartitionMetadata {
        leader: leader.filter(is_listed),
        online,
        offline,
    }
}
