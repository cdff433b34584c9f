//! The requests of the consumer protocol (KIP-848): ConsumerGroupHeartbeat and ConsumerGroupDescribe.

use std::collections::BTreeSet;

use felix_catalogue::Catalogue;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    groups::{Heartbeat, Pattern},
    messages::{
        consumer_group_describe::{
            ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedConsumerGroup,
        },
        consumer_group_heartbeat::{
            ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, JOINING, MemberUpdate,
        },
    },
};
use felix_wire::StreamName;
use tokio::task::{consume_budget, yield_now};

use super::{counted, loaded_for, loaded_for_member, rights, sender, teams, warn_of_other_protocol};
use crate::{
    client::Client,
    coordinator::{CatalogueTopics, CoordinatorState},
    topic_ids,
};

pub(crate) async fn heartbeat(
    client: &Client,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let outcome = take_heartbeat(client, &request).await;
    if let Err(refusal) = &outcome {
        client
            .context
            .count_error(ApiKey::ConsumerGroupHeartbeat, refusal.code);
    }
    ConsumerGroupHeartbeatResponse(outcome)
}

async fn take_heartbeat(
    client: &Client,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<MemberUpdate, Refusal> {
    let group_id = &request.membership.group_id;
    let is_joining = request.membership.generation == JOINING;
    let loaded = loaded_for_member(client, group_id, &request.membership.member.member_id)?;
    let catalogue = client.broker.catalogue().current();
    let pattern = loaded.with_groups(|groups, _| groups.pattern_to_match(request, catalogue.version()))?;
    check_rights(client, &loaded, request, pattern.is_some())?;
    let matched = match pattern {
        Some(pattern) => Some(matching_topics(client, group_id, &Pattern::new(&pattern)?, &catalogue).await),
        None => None,
    };
    // Only a client that joins has shown its right to the whole group.
    let team = client.session.team().filter(|_| is_joining);
    let outcome = loaded.with_room(group_id, team.as_deref(), |groups, now, room| {
        // The catalogue is read again under the lock, so that a group never goes back to an older one.
        let heartbeat = Heartbeat {
            request,
            client: sender(client),
            topics: &CatalogueTopics(&client.broker.catalogue().current()),
            matched: matched.map(|topics| (catalogue.version(), topics)),
        };
        if client.peer.software.refuses_changed_ids() {
            groups.heartbeat_with_name_ids(heartbeat, now, room)
        } else {
            groups.consumer_heartbeat(&heartbeat, now, room)
        }
    })?;
    let update = outcome.inspect_err(|refusal| {
        loaded.record_limit(&refusal.code);
        warn_of_other_protocol(client, group_id, refusal.code);
    })?;
    teams::report_sharing(client, &loaded, group_id, teams::Use::Membership).await;
    if is_joining {
        rights::note_user(client, &loaded, group_id, true);
    }
    warn_of_unassigned_partitions(client, &loaded, group_id)?;
    // The update may repeat one whose sync has failed. Without changes, this writes nothing.
    loaded.sync().await?;
    Ok(update)
}

fn warn_of_unassigned_partitions(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<(), ErrorCode> {
    let lacks_room = loaded.with_groups(|groups, _| Some(groups.get(group_id)?.consumer()?.lacks_room()))?;
    if lacks_room == Some(true) {
        loaded.record_limit(&ErrorCode::GroupMaxSizeReached);
        let message = format_args!(
            "the group {group_id} does not read the partitions that its topics have gained, because it has no room for them; delete groups that nobody needs, split this one, or raise the brokers' memory_budget"
        );
        client.context.warn("unassigned_partitions", message);
    }
    Ok(())
}

/// A member that has lost a right cannot fetch, so it must not keep its partitions. One whose pattern is matched again only loses that topic.
fn check_rights(
    client: &Client,
    loaded: &CoordinatorState,
    request: &ConsumerGroupHeartbeatRequest,
    is_matched_again: bool,
) -> Result<(), ErrorCode> {
    if loaded.with_groups(|groups, _| groups.is_new_subscription(request))? {
        let names = request.topic_names.clone().unwrap_or_default();
        return rights::check_subscription(client, loaded, &request.membership.group_id, &names);
    }
    let is_leaving = request.membership.generation < JOINING;
    if is_matched_again || (is_leaving && rights::is_last_user(client, loaded, &request.membership.group_id)?)
    {
        return Ok(());
    }
    rights::check_member(client, loaded, &request.membership)
}

async fn matching_topics(
    client: &Client,
    group_id: &str,
    pattern: &Pattern,
    catalogue: &Catalogue,
) -> BTreeSet<String> {
    let mut matched = BTreeSet::new();
    for name in catalogue.streams().keys() {
        // The names of internal streams are not valid for clients.
        if StreamName::new(name.as_str()).is_ok()
            && pattern.matches(name)
            && rights::may_list(client, group_id, &[name.clone()].into())
        {
            matched.insert(name.clone());
        }
        // A large pattern can take milliseconds for one name.
        yield_now().await;
    }
    matched
}

pub(crate) async fn describe_groups(
    client: &Client,
    ConsumerGroupDescribeRequest(mut ids): ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    // An id that is repeated must not multiply the response.
    let mut seen = BTreeSet::new();
    ids.retain(|group_id| seen.insert(group_id.clone()));
    client.broker.disk_reads().wait_for_capacity().await;
    let mut described = Vec::new();
    for group_id in ids {
        let found = counted(client, ApiKey::ConsumerGroupDescribe, describe(client, &group_id));
        // Tools try this request first, and DescribeGroups after this error. So it does not count as one.
        described.push((
            group_id,
            found.and_then(|found| found.ok_or(ErrorCode::GroupIdNotFound)),
        ));
        consume_budget().await;
    }
    ConsumerGroupDescribeResponse(described)
}

fn describe(client: &Client, group_id: &str) -> Result<Option<DescribedConsumerGroup>, ErrorCode> {
    let loaded = loaded_for(client, group_id)?;
    rights::check_group(client, &loaded, group_id)?;
    let catalogue = client.broker.catalogue().current();
    loaded.with_groups(|groups, _| {
        let group = groups.get(group_id)?.consumer()?;
        let mut described = group.describe(&CatalogueTopics(&catalogue));
        for member in &mut described.members {
            for (id, _) in member.assignment.iter_mut().chain(&mut member.target) {
                *id = topic_ids::seen_by(client, *id);
            }
        }
        Some(described)
    })
}
