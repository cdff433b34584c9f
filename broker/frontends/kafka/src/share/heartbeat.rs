//! ShareGroupHeartbeat. The coordinator gives each member all partitions of its topics, and leaves the records to their leaders.

use std::{collections::BTreeSet, sync::Arc};

use felix_access::printable;
use felix_broker_service::{access::Action, groups::check_dead_letter_stream};
use felix_catalogue::Catalogue;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::{
        consumer_group_heartbeat::{ConsumerGroupHeartbeatResponse, JOINING, MemberUpdate},
        share_group_describe::AssignedTopic,
        share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse},
    },
    share::Heartbeat,
};
use felix_wire::{StreamName, SubscriptionName};
use tokio::time::Instant;

use super::{
    check_member_id,
    creation::{PLACEMENT_TIMEOUT, ShareGroup},
    group_name, settings,
};
use crate::{
    client::Client,
    coordinator::CoordinatorState,
    external::wrong_broker,
    groups::rights::{are_enforced, check_any, check_topic},
    topic_ids,
};

pub(crate) async fn heartbeat(
    client: &Client,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let outcome = take_heartbeat(client, &request).await;
    if let Err(refusal) = &outcome {
        client
            .context
            .count_error(ApiKey::ShareGroupHeartbeat, refusal.code);
        log_final(client, &request.group_id, refusal);
    }
    ConsumerGroupHeartbeatResponse(outcome)
}

/// librdkafka drops the message of a refusal that ends its consumer.
fn log_final(client: &Client, group_id: &str, refusal: &Refusal) {
    const RETRIED: [ErrorCode; 5] = [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::FencedMemberEpoch,
        ErrorCode::NotCoordinator,
        ErrorCode::UnknownMemberId,
    ];
    if !RETRIED.contains(&refusal.code) {
        let (group, reason) = (printable(group_id), &refusal.message);
        let message = format_args!("a share consumer of the group {group} is refused: {reason}");
        client.broker.warn_about(refusal.code.name(), group_id, message);
    }
}

async fn take_heartbeat(
    client: &Client,
    request: &ShareGroupHeartbeatRequest,
) -> Result<MemberUpdate, Refusal> {
    let loaded = coordinator(client)?;
    let group = group_name(&request.group_id)?;
    check_member_id(&request.member_id)?;
    if request.epoch < JOINING {
        return Ok(
            loaded.with_share_members(|members, _, _| members.leave(group.as_str(), &request.member_id))?
        );
    }
    let known = loaded
        .with_share_members(|members, _, _| members.topics_of(group.as_str(), &request.member_id).cloned())?;
    let topics = match request.topic_names.clone().or_else(|| known.clone()) {
        Some(topics) => topics,
        None if request.epoch == JOINING => {
            let message = "the first heartbeat needs subscribed_topic_names";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        None => return Err(ErrorCode::UnknownMemberId.into()),
    };
    for topic in &topics {
        check_right(client, &group, topic)?;
    }
    if known.as_ref() != Some(&topics) {
        check_any(client)?;
        check_dead_letters(client, &group, &topics)?;
    }
    let former =
        loaded.with_share_members(|members, _, _| members.assigned_to(group.as_str(), &request.member_id))?;
    let heartbeat = Heartbeat {
        request,
        assignment: ready_topics(client, &loaded, &group, &topics, &former).await?,
        topics,
        client_id: client.id.clone(),
        client_host: format!("/{}", client.peer.socket.address.ip().to_canonical()),
        team: client.session.team().unwrap_or_default(),
    };
    let outcome = loaded.with_share_members(|members, now, free| members.heartbeat(heartbeat, now, free))?;
    outcome.inspect_err(|refusal| loaded.record_limit(&refusal.code))
}

/// The coordinator's state, if this broker has it.
pub(super) fn coordinator(client: &Client) -> Result<Arc<CoordinatorState>, Refusal> {
    let loaded = client.context.coordinator.loaded();
    if matches!(loaded, Err(ErrorCode::NotCoordinator)) {
        wrong_broker::note(client);
    }
    Ok(loaded?)
}

/// Those of the topics that exist, with the ids by which this client knows them.
pub(super) fn assignment<'a>(
    client: &Client,
    catalogue: &Catalogue,
    topics: impl IntoIterator<Item = &'a String>,
) -> Vec<AssignedTopic> {
    // The names of internal streams are not valid for clients.
    let valid = topics.into_iter().filter(|name| StreamName::new(name).is_ok());
    let existing = valid.filter_map(|name| {
        Some(AssignedTopic {
            partitions: catalogue.streams().get(name)?.spec.shards.into(),
            id: topic_ids::of(client, catalogue, name),
            name: name.clone(),
        })
    });
    existing.collect()
}

/// The leaders check the same when the member fetches, but only this response has a place for the reason.
pub(super) fn check_right(client: &Client, group: &SubscriptionName, topic: &str) -> Result<(), Refusal> {
    if are_enforced(client)
        && let Ok(name) = StreamName::new(topic)
    {
        check_topic(client, topic)?;
        let checked = client.session.check_group(&name, group.as_str());
        checked.map_err(|error| Refusal::new(ErrorCode::GroupAuthorizationFailed, error.message))?;
    }
    Ok(())
}

/// Refuses a consumer whose failed records would come again for ever, or that may not publish where Kafka's settings send them.
fn check_dead_letters(
    client: &Client,
    group: &SubscriptionName,
    topics: &BTreeSet<String>,
) -> Result<(), Refusal> {
    let Some(topic) = settings::read(&client.context, group.as_str()).dead_letters else {
        return Ok(());
    };
    // A group with stored settings ignores Kafka's, and whoever stored them had the right.
    let catalogue = client.broker.catalogue().current();
    let mut topics = topics
        .iter()
        .filter(|name| catalogue.group(name, group.as_str()).is_none())
        .peekable();
    if topics.peek().is_none() {
        return Ok(());
    }
    if !client.session.may(&topic, Action::Publish) {
        let message = format!(
            "a consumer of the share group {group} needs the right to publish to {topic}, which takes its dead letters"
        );
        return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    let streams = client.broker.catalogue().streams();
    // It may be created again in a moment, and failed records stay in the group until then.
    if streams.get(topic.as_str()).is_none() {
        return Ok(());
    }
    // The group may read its own dead letters beside its jobs.
    let sources = topics.filter(|name| *name != topic.as_str());
    for jobs in sources.filter_map(|name| streams.get(name)) {
        if let Err(error) = check_dead_letter_stream(&client.broker, &jobs, topic.as_str()) {
            let message = format!(
                "errors.deadletterqueue.topic.name of the share group {group}: {}",
                error.message
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    }
    Ok(())
}

/// The topics that the member is assigned. It has got those with the `former` ids before, and the groups of the others are prepared first.
async fn ready_topics(
    client: &Client,
    coordinator: &CoordinatorState,
    name: &SubscriptionName,
    topics: &BTreeSet<String>,
    former: &BTreeSet<TopicId>,
) -> Result<Vec<(TopicId, i32)>, Refusal> {
    let deadline = Instant::now() + PLACEMENT_TIMEOUT;
    let existing = assignment(client, &client.broker.catalogue().current(), topics);
    let mut ready = Vec::new();
    for topic in existing {
        if !former.contains(&topic.id) {
            let stream = client.broker.catalogue().streams().get(&topic.name);
            let Some(stream) = stream else { continue };
            let group = ShareGroup {
                client,
                coordinator,
                name,
                stream: &stream,
            };
            if !Box::pin(group.prepare(deadline)).await? {
                continue;
            }
        }
        ready.push((topic.id, topic.partitions));
    }
    Ok(ready)
}
