//! ShareGroupHeartbeat. The coordinator gives each member all partitions of its topics, and leaves the records to their leaders.

use std::{collections::BTreeSet, sync::Arc};

use felix_access::printable;
use felix_broker_service::{
    access::Action,
    groups::{GroupPresence, presence_of_group},
    routing::SHORT_TIMEOUT,
};
use felix_catalogue::Catalogue;
use felix_core::MAX_GROUPS;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    groups::stored::Key,
    messages::{
        consumer_group_heartbeat::{ConsumerGroupHeartbeatResponse, JOINING, MemberUpdate},
        share_group_describe::AssignedTopic,
        share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse},
    },
    share::Heartbeat,
};
use felix_wire::{GroupKind, StreamName, SubscriptionName};
use tokio::time::{Instant, timeout_at};

use super::{check_member_id, dead_letters, group_name, settings};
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
        client.context.warn(refusal.code.name(), message);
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
    check_rights(client, &group, &topics)?;
    if known.as_ref() != Some(&topics) {
        check_any(client)?;
        check_dead_letters(client, &group, &topics)?;
        check_groups(client, &loaded, &group, &topics).await?;
    }
    let assigned = assignment(client, &client.broker.catalogue().current(), &topics);
    let heartbeat = Heartbeat {
        request,
        assignment: assigned
            .iter()
            .map(|topic| (topic.id, topic.partitions))
            .collect(),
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
fn check_rights(client: &Client, group: &SubscriptionName, topics: &BTreeSet<String>) -> Result<(), Refusal> {
    if !are_enforced(client) {
        return Ok(());
    }
    for name in topics.iter().filter_map(|topic| StreamName::new(topic).ok()) {
        check_topic(client, name.as_str())?;
        let checked = client.session.check_group(&name, group.as_str());
        checked.map_err(|error| Refusal::new(ErrorCode::GroupAuthorizationFailed, error.message))?;
    }
    Ok(())
}

/// Refuses a consumer whose failed records would come again for ever. Its dead letters are published with its own rights.
fn check_dead_letters(
    client: &Client,
    group: &SubscriptionName,
    topics: &BTreeSet<String>,
) -> Result<(), Refusal> {
    let Some(topic) = settings::read(&client.context, group.as_str()).dead_letters else {
        return Ok(());
    };
    if !client.session.may(&topic, Action::Publish) {
        let message = format!(
            "a consumer of the share group {group} needs the right to publish to {topic}, which takes its dead letters"
        );
        return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    let streams = client.broker.catalogue().streams();
    // It may be created again in a moment, and failed records stay in the group until then.
    let Some(letters) = streams.get(topic.as_str()) else {
        return Ok(());
    };
    // The group may read its own dead letters beside its jobs.
    let sources = topics.iter().filter(|name| *name != topic.as_str());
    for jobs in sources.filter_map(|name| streams.get(name)) {
        if let Err(reason) = dead_letters::check_stream(&jobs, &letters) {
            let message = format!(
                "errors.deadletterqueue.topic.name of the share group {group}: {topic} cannot take the dead letters of {}: {reason}",
                jobs.name()
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    }
    Ok(())
}

/// Refuses a group that is not a shared one, that cannot be created, or that would skip a backlog. If the first two cannot be told in
/// time, the leaders refuse the member.
async fn check_groups(
    client: &Client,
    coordinator: &CoordinatorState,
    group: &SubscriptionName,
    topics: &BTreeSet<String>,
) -> Result<(), Refusal> {
    let deadline = Instant::now() + SHORT_TIMEOUT;
    for topic in topics {
        let Some(stream) = client.broker.catalogue().streams().get(topic) else {
            continue;
        };
        let would_skip = would_skip_backlog(client, coordinator, group, topic)?;
        match timeout_at(deadline, presence_of_group(&client.broker, &stream, group)).await {
            Ok(Ok(GroupPresence::Exists(kind))) if kind != GroupKind::Shared => {
                let message = format!(
                    "the group {group} of the stream {topic} is of the kind `{}`, and a share consumer needs a shared one; use another group.id",
                    kind.as_str()
                );
                return Err(Refusal::new(ErrorCode::InconsistentGroupProtocol, message));
            }
            Ok(Ok(GroupPresence::NoRoom)) => {
                let message = format!(
                    "the stream {topic} has reached its limit of {MAX_GROUPS} groups; delete one with `felix groups`"
                );
                return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
            }
            Ok(Ok(GroupPresence::Absent)) if would_skip => {
                let message = format!(
                    "the consumer group {group} has committed offsets in {topic}, and a new share group would skip the records after them; set share.auto.offset.reset for the group, or use another group.id"
                );
                return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
            }
            // The leaders do not know the committed offsets, so the consumer has to try again.
            Ok(Err(_)) | Err(_) if would_skip => return Err(ErrorCode::CoordinatorLoadInProgress.into()),
            Ok(Ok(GroupPresence::Exists(_) | GroupPresence::Absent) | Err(_)) | Err(_) => {}
        }
    }
    Ok(())
}

/// Whether a consumer group of this name has read the topic, and nobody has said where the share group is to begin.
fn would_skip_backlog(
    client: &Client,
    coordinator: &CoordinatorState,
    group: &SubscriptionName,
    topic: &str,
) -> Result<bool, ErrorCode> {
    if settings::read(&client.context, group.as_str()).has_start() {
        return Ok(false);
    }
    let committed = coordinator.offsets(&Key::of_topic(group.as_str(), topic))?;
    Ok(!committed.is_empty())
}
