//! AlterShareGroupOffsets: creates a share group at given offsets, or resets one without members to them.
//!
//! It needs the rights of a consumer of the group, like the commit with which Kafka's tools reset a consumer group.

use std::collections::BTreeMap;

use felix_broker_service::groups::{GroupPresence, IfExists, presence_of_group};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::alter_share_group_offsets::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlteredTopic,
    },
};
use felix_wire::SubscriptionName;
use tokio::time::timeout;

use super::{
    creation::{PLACEMENT_TIMEOUT, ShareGroup, explain, placement, unavailable},
    group_name,
    heartbeat::{check_right, coordinator},
};
use crate::{
    client::{Client, stream_name},
    coordinator::CoordinatorState,
    topic_ids,
};

/// By partition.
type Offsets = BTreeMap<i32, i64>;

pub(crate) async fn alter_offsets(
    client: &Client,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let outcome = alter(client, request).await;
    let topics = outcome.iter().flatten();
    let of_topics = topics.filter_map(|topic| topic.outcome.as_ref().err());
    for refusal in of_topics.chain(outcome.as_ref().err()) {
        client
            .context
            .count_error(ApiKey::AlterShareGroupOffsets, refusal.code);
    }
    AlterShareGroupOffsetsResponse(outcome)
}

async fn alter(
    client: &Client,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlteredTopic>, Refusal> {
    let loaded = coordinator(client)?;
    let group = group_name(&request.group_id)?;
    let mut topics = BTreeMap::<_, Offsets>::new();
    for topic in request
        .topics
        .into_iter()
        .filter(|topic| !topic.partitions.is_empty())
    {
        topics.entry(topic.name).or_default().extend(topic.partitions);
    }
    let mut altered = Vec::new();
    for (name, offsets) in topics {
        let outcome = alter_topic(client, &loaded, &group, &name, &offsets).await;
        let id = match outcome.as_ref().map_err(|refusal| refusal.code) {
            Ok(()) => topic_ids::of(client, &client.broker.catalogue().current(), &name),
            Err(
                ErrorCode::InvalidTopicException
                | ErrorCode::OffsetOutOfRange
                | ErrorCode::TopicAuthorizationFailed
                | ErrorCode::UnknownTopicOrPartition,
            ) => TopicId::NONE,
            // Clients repeat a request, or explain a group with members, only after an error of the whole.
            Err(_) => return outcome.map(|()| altered),
        };
        altered.push(AlteredTopic {
            name,
            id,
            partitions: offsets.into_keys().collect(),
            outcome,
        });
        tokio::task::consume_budget().await;
    }
    Ok(altered)
}

/// Changes all of these partitions, or none.
async fn alter_topic(
    client: &Client,
    coordinator: &CoordinatorState,
    name: &SubscriptionName,
    topic: &str,
    offsets: &Offsets,
) -> Result<(), Refusal> {
    stream_name(topic)?;
    let stream = client.broker.catalogue().streams().get(topic);
    check_right(client, name, topic)?;
    let stream = stream.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if offsets
        .keys()
        .any(|index| index.cast_unsigned() >= stream.shard_count())
    {
        let message = format!("the topic {topic} has {} partitions", stream.shard_count());
        return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
    }
    // The leaders know only the consumers that fetch at the moment.
    if coordinator.with_share_members(|members, _, _| members.reads(name.as_str(), topic))? {
        let message = format!("the share group {name} has consumers of {topic}; stop them first");
        return Err(Refusal::new(ErrorCode::NonEmptyGroup, message));
    }
    let group = ShareGroup {
        client,
        coordinator,
        name,
        stream: &stream,
    };
    let placed = timeout(PLACEMENT_TIMEOUT, place(&group, offsets)).await;
    placed.map_err(|_| unavailable("the leaders of the topic's shards do not respond"))??;
    let who = client.session.owner();
    tracing::info!(group = %name, stream = topic, client = client.id, identity = who, "a share group was moved to given offsets");
    Ok(())
}

async fn place(group: &ShareGroup<'_>, offsets: &Offsets) -> Result<(), Refusal> {
    let ShareGroup { client, stream, .. } = *group;
    if !client.broker.catalogue().current().is_finalized() {
        let message = "a share group can be reset to offsets only after the upgrade is finalized; use `felix groups reset`";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let found = client.context.coordinator.felix_offsets(stream, offsets).await;
    let given = found.map_err(explain)?;
    let is_outside =
        |(index, offset): &(&i32, &i64)| **offset < 0 || !given.contains_key(&index.cast_unsigned());
    if let Some((index, offset)) = offsets.iter().find(is_outside) {
        let message = format!("partition {index} has no offset {offset}; give one from 0 up to its end");
        return Err(Refusal::new(ErrorCode::OffsetOutOfRange, message));
    }
    let presence = presence_of_group(&client.broker, stream, group.name).await;
    let mut placement = if presence.map_err(explain)? == GroupPresence::Absent && group.has_predecessor()? {
        group.after_predecessor().await?
    } else {
        placement(BTreeMap::new(), group.configured_start())
    };
    placement.offsets.extend(given);
    placement.if_exists = IfExists::Reset;
    group.place(&placement).await
}
