//! Share groups for tools: their part of ListGroups, ShareGroupDescribe and DescribeShareGroupOffsets.
//!
//! The coordinator has the members, and asks the leaders for the rest. A client sees a group only on the streams where it could join it.

use std::collections::{BTreeMap, BTreeSet};

use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::{
        describe_share_group_offsets::{
            DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, NamedPartitions,
            ShareOffset, TopicOffsets,
        },
        list_groups::{ListGroupsRequest, ListedGroup},
        share_group_describe::{
            DescribedShareConsumer, ShareGroupDescribeRequest, ShareGroupDescribeResponse, state_name,
        },
    },
    share::GROUP_TYPE,
};
use tokio::task::consume_budget;

use super::{
    group_name,
    heartbeat::{assignment, coordinator},
};
use crate::{
    client::Client,
    coordinator::{CoordinatorState, requests::SharePosition},
    groups::rights::{are_enforced, may_subscribe},
    topic_ids,
};

/// The groups that have share consumers, or have had some.
pub(crate) async fn list_groups(
    client: &Client,
    loaded: &CoordinatorState,
    request: &ListGroupsRequest,
) -> Result<Vec<ListedGroup>, ErrorCode> {
    if !request.matches_type(GROUP_TYPE) {
        return Ok(Vec::new());
    }
    let mut has_members = BTreeMap::new();
    for position in client.context.coordinator.share_positions(BTreeSet::new()).await {
        if may_use(client, &position.group, &position.stream) {
            has_members.insert(position.group, false);
        }
    }
    let ids =
        loaded.with_share_members(|members, _, _| Vec::from_iter(members.group_ids().map(str::to_owned)))?;
    for group_id in ids {
        if !visible_members(client, loaded, &group_id)?.is_empty() {
            has_members.insert(group_id, true);
        }
        consume_budget().await;
    }
    let listed = has_members
        .into_iter()
        .map(|(group_id, has_members)| ListedGroup {
            group_id,
            protocol_type: GROUP_TYPE.to_owned(),
            state: state_name(has_members),
            group_type: GROUP_TYPE,
        });
    Ok(listed.filter(|group| request.matches(group)).collect())
}

pub(crate) async fn describe_groups(
    client: &Client,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    // An id that is repeated must not multiply the response.
    let ids = BTreeSet::from_iter(request.0);
    let positions = visible_positions(client, &ids).await;
    let mut described = Vec::new();
    for group_id in ids {
        let outcome = describe(client, &group_id, positions.contains_key(&group_id));
        if let Err(refusal) = &outcome {
            client
                .context
                .count_error(ApiKey::ShareGroupDescribe, refusal.code);
        }
        described.push((group_id, outcome));
        consume_budget().await;
    }
    ShareGroupDescribeResponse(described)
}

fn describe(
    client: &Client,
    group_id: &str,
    is_in_shards: bool,
) -> Result<Vec<DescribedShareConsumer>, Refusal> {
    let loaded = coordinator(client)?;
    let mut members = visible_members(client, &loaded, group_id)?;
    if members.is_empty() && !is_in_shards {
        let message = format!("there is no share group {}", felix_access::printable(group_id));
        return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
    }
    let catalogue = client.broker.catalogue().current();
    for member in &mut members {
        member.assignment = assignment(client, &catalogue, &member.topic_names);
    }
    Ok(members)
}

pub(crate) async fn describe_offsets(
    client: &Client,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let groups = BTreeMap::from_iter(request.0);
    let mut positions = visible_positions(client, &groups.keys().cloned().collect()).await;
    let mut described = Vec::new();
    for (group_id, asked) in groups {
        let positions = positions.remove(&group_id).unwrap_or_default();
        let outcome = coordinator(client).map(|_| offsets(client, &group_id, asked, &positions));
        if let Err(refusal) = &outcome {
            client
                .context
                .count_error(ApiKey::DescribeShareGroupOffsets, refusal.code);
        }
        described.push((group_id, outcome));
        consume_budget().await;
    }
    DescribeShareGroupOffsetsResponse(described)
}

fn offsets(
    client: &Client,
    group_id: &str,
    asked: Option<NamedPartitions>,
    positions: &[SharePosition],
) -> Vec<TopicOffsets> {
    let mut known = BTreeMap::<_, BTreeMap<_, _>>::new();
    for position in positions {
        let offset = ShareOffset {
            start: position.offset,
            lag: position.lag.try_into().unwrap_or(i64::MAX),
        };
        let partitions = known.entry(position.stream.clone()).or_default();
        partitions.insert(position.shard.cast_signed(), offset);
    }
    let asked = asked.unwrap_or_else(|| {
        let topics = known.iter();
        topics
            .map(|(name, partitions)| (name.clone(), partitions.keys().copied().collect()))
            .collect()
    });
    let catalogue = client.broker.catalogue().current();
    let topic = |(name, indices): (String, Vec<i32>)| {
        let is_allowed = may_use(client, group_id, &name);
        let find = |index: i32| {
            let offset = known.get(&name).and_then(|partitions| partitions.get(&index));
            let offset = offset.copied().unwrap_or(ShareOffset::NONE);
            (
                index,
                is_allowed
                    .then_some(offset)
                    .ok_or_else(|| ErrorCode::TopicAuthorizationFailed.into()),
            )
        };
        TopicOffsets {
            partitions: indices.into_iter().map(find).collect(),
            id: if is_allowed {
                topic_ids::of(client, &catalogue, &name)
            } else {
                TopicId::NONE
            },
            name,
        }
    };
    asked.into_iter().map(topic).collect()
}

/// Where these groups are, by their ids. Only the coordinator asks the other brokers.
async fn visible_positions(client: &Client, ids: &BTreeSet<String>) -> BTreeMap<String, Vec<SharePosition>> {
    let names = BTreeSet::from_iter(ids.iter().filter(|id| group_name(id).is_ok()).cloned());
    let mut visible = BTreeMap::<_, Vec<_>>::new();
    if names.is_empty() || coordinator(client).is_err() {
        return visible;
    }
    client.broker.disk_reads().wait_for_capacity().await;
    for position in client.context.coordinator.share_positions(names).await {
        if may_use(client, &position.group, &position.stream) {
            visible.entry(position.group.clone()).or_default().push(position);
        }
    }
    visible
}

fn visible_members(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<Vec<DescribedShareConsumer>, ErrorCode> {
    let mut members = loaded.with_share_members(|members, _, _| members.describe(group_id))?;
    if are_enforced(client) {
        members.retain(|member| {
            let topics = &member.topic_names;
            !topics.is_empty() && topics.iter().all(|topic| may_use(client, group_id, topic))
        });
    }
    Ok(members)
}

/// Nothing is logged.
fn may_use(client: &Client, group_id: &str, topic: &str) -> bool {
    !are_enforced(client)
        || (may_subscribe(client, topic) && client.session.group_denial(group_id, Some(topic)).is_none())
}
