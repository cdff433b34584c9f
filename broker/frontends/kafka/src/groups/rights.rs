//! Who may use a group. Rules name streams and not groups, so a group needs the right to subscribe to the streams that it reads.

use std::collections::BTreeSet;

use felix_access::{Mode, Right};
use felix_admin::KAFKA_GROUP_PREFIX;
use felix_broker_service::access::Action;
use felix_kafka_protocol::{
    ErrorCode,
    groups::{LastUser, subscribed_topics},
    messages::{join_group::JoinGroupRequest, member::Membership},
};
use felix_wire::StreamName;

use crate::{client::Client, coordinator::CoordinatorState};

/// The name by which the catalogue and `felix groups` tell the group from one of Felix's clients.
pub(super) fn listed_name(group_id: &str) -> String {
    format!("{KAFKA_GROUP_PREFIX}{group_id}")
}

/// Rights are enforced only in the mode `token`. In the other modes everybody is let in, and the audit log learns of a missing right from
/// [`check_topic`] and from the client's fetches.
pub(crate) fn are_enforced(client: &Client) -> bool {
    client.broker.catalogue().current().mode() == Mode::Token
}

/// Whether a client may subscribe to a topic. Nothing is logged, so this suits the filtering of lists.
pub(crate) fn may_subscribe(client: &Client, topic: &str) -> bool {
    !are_enforced(client)
        || StreamName::new(topic).is_ok_and(|name| client.session.may(&name, Action::Subscribe))
}

/// Like [`may_subscribe`], but a refusal goes to the audit log. A name that no stream can have needs no right.
pub(crate) fn check_topic(client: &Client, topic: &str) -> Result<(), ErrorCode> {
    if client.broker.catalogue().current().mode() == Mode::Audit {
        // The connection keeps this grant. So a missing right is logged once, and the list of clients shows it.
        client.stream(topic, Action::Subscribe).ok();
    }
    if are_enforced(client)
        && let Ok(name) = StreamName::new(topic)
        && client.session.check(&name, Action::Subscribe).is_err()
    {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    Ok(())
}

/// Checks the right to a topic, and to a group of this name on it.
pub(super) fn check_in_group(client: &Client, group_id: &str, topic: &str) -> Result<(), ErrorCode> {
    check_topic(client, topic)?;
    if are_enforced(client)
        && let Ok(name) = StreamName::new(topic)
        && client.session.check_group(&name, &listed_name(group_id)).is_err()
    {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    Ok(())
}

/// Whether a client may use a group with these topics. Nothing is logged.
pub(super) fn may_list(client: &Client, group_id: &str, topics: &BTreeSet<String>) -> bool {
    if !are_enforced(client) {
        return true;
    }
    let name = listed_name(group_id);
    let has_name = |topic: Option<&str>| client.session.group_denial(&name, topic).is_none();
    let may_read = |topic: &String| may_subscribe(client, topic) && has_name(Some(topic));
    has_name(None) && topics.iter().all(may_read)
}

/// Refuses a client that may subscribe to no stream at all. A consumer may start before the first topic with its prefix exists.
pub(crate) fn check_any(client: &Client) -> Result<(), ErrorCode> {
    check_for_some_topic(client, Right::Subscribe, Action::Subscribe)
}

/// The same for reading. A consumer that assigns its own partitions looks for its coordinator too.
pub(super) fn check_any_read(client: &Client) -> Result<(), ErrorCode> {
    check_for_some_topic(client, Right::Read, Action::Read)
}

fn check_for_some_topic(client: &Client, right: Right, action: Action) -> Result<(), ErrorCode> {
    let catalogue = client.broker.catalogue().current();
    let mut topics = catalogue
        .streams()
        .keys()
        .filter_map(|topic| StreamName::new(topic).ok());
    if are_enforced(client)
        && !client.session.has_right_to_some_name(right)
        && !topics.any(|topic| client.session.may(&topic, action))
    {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    Ok(())
}

/// A new member may become the leader and assign all partitions, so it needs the rights of the other members too. Committed offsets keep
/// it from taking over an idle group.
pub(super) fn check_join(
    client: &Client,
    loaded: &CoordinatorState,
    request: &JoinGroupRequest,
) -> Result<(), ErrorCode> {
    let topics = subscribed_topics(&request.protocol_type, &request.protocols);
    check_subscription(client, loaded, &request.group_id, &topics)
}

/// The same for a member of either protocol that subscribes to these topics.
pub(super) fn check_subscription(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
    topics: &BTreeSet<String>,
) -> Result<(), ErrorCode> {
    check_all(client, group_id, topics)?;
    if !topics.iter().any(|topic| may_subscribe(client, topic)) {
        check_any(client)?;
    }
    check_group(client, loaded, group_id)
}

/// Checks the topics of one member.
pub(super) fn check_member(
    client: &Client,
    loaded: &CoordinatorState,
    membership: &Membership,
) -> Result<(), ErrorCode> {
    let member_id = Some(membership.member.member_id.as_str());
    check_all(
        client,
        &membership.group_id,
        &subscribed(client, loaded, &membership.group_id, member_id)?,
    )
}

/// Checks the topics of all members, for a client that removes some of them.
pub(super) fn check_leave(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<(), ErrorCode> {
    if is_last_user(client, loaded, group_id)? {
        return Ok(());
    }
    check_all(client, group_id, &subscribed(client, loaded, group_id, None)?)
}

/// The last user may leave without the right to its topics. Otherwise its subscription would lock its successor out for a session.
pub(super) fn is_last_user(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<bool, ErrorCode> {
    match identity(client) {
        Some(identity) => Ok(loaded.last_user(group_id, &identity)? == LastUser::Same),
        None => Ok(false),
    }
}

/// Makes a client the last user of a group that has admitted it. `is_entering` is false for the commit of a member, which replaces no other
/// user, so that members with different identities do not take turns.
pub(crate) fn note_user(client: &Client, loaded: &CoordinatorState, group_id: &str, is_entering: bool) {
    // A group without a user admits a client with only some of the rights. That may be a stranger, who must not lock the owner out.
    let has_all_rights =
        || committed_topics(client, loaded, group_id).is_ok_and(|topics| may_list(client, group_id, &topics));
    if let Some(identity) = identity(client)
        && let Ok(last) = loaded.last_user(group_id, &identity)
        && ((last == LastUser::Unknown && has_all_rights()) || (last == LastUser::Other && is_entering))
    {
        // It fails only if the coordinator has moved, and the client's request has succeeded all the same.
        loaded.set_last_user(group_id, &identity).ok();
    }
}

/// `None` unless rights are enforced.
fn identity(client: &Client) -> Option<String> {
    are_enforced(client).then(|| client.session.owner()).flatten()
}

/// Checks the topics that the group reads.
pub(super) fn check_group(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<(), ErrorCode> {
    check_all(client, group_id, &guarded_topics(client, loaded, group_id)?).inspect_err(|_| {
        let group = felix_access::printable(group_id);
        let remedy = format_args!(
            "a client lacks the right to a topic of the group {group}; if the group has left that topic, run `felix groups delete TOPIC kafka:{group}`"
        );
        client.context.warn("group_topics", remedy);
    })
}

/// Checks the topics of all members and of all committed offsets, because those in topics that the group has left are deleted too.
pub(super) fn check_deletion(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<(), ErrorCode> {
    let mut topics = subscribed(client, loaded, group_id, None)?;
    topics.extend(committed_topics(client, loaded, group_id)?);
    check_all(client, group_id, &topics)
}

/// The topics whose rights [`check_group`] asks for: those of the members, or else those with committed offsets.
pub(super) fn guarded_topics(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<BTreeSet<String>, ErrorCode> {
    let topics = subscribed(client, loaded, group_id, None)?;
    if !topics.is_empty() || !are_enforced(client) {
        return Ok(topics);
    }
    let last_user = loaded.last_user(group_id, &identity(client).unwrap_or_default())?;
    let may_read = |topic: &str| may_list(client, group_id, &[topic.to_owned()].into());
    Ok(last_user.guarded_topics(committed_topics(client, loaded, group_id)?, may_read))
}

fn committed_topics(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<BTreeSet<String>, ErrorCode> {
    let catalogue = client.broker.catalogue().current();
    let own_team = client
        .session
        .team()
        .filter(|team| catalogue.team_of_name(group_id) == Some(team));
    let mut topics = loaded.committed_topics(group_id)?;
    // A team must not lose its own group when another one stops sharing a topic.
    topics.retain(|topic| own_team.is_none() || catalogue.team_of_name(topic) == own_team.as_deref());
    Ok(topics)
}

/// The topics of one member, or of all. A deleted stream is left out: its rules are gone, and would lock everybody out.
pub(super) fn subscribed(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
    member_id: Option<&str>,
) -> Result<BTreeSet<String>, ErrorCode> {
    if !are_enforced(client) {
        return Ok(BTreeSet::new());
    }
    let catalogue = client.broker.catalogue().current();
    loaded.with_groups(|groups, _| {
        let topics = groups.get(group_id).map(|group| match member_id {
            Some(member_id) => group.topics_of(member_id).collect(),
            None => group.topics(),
        });
        let existing = topics
            .into_iter()
            .flatten()
            .filter(|topic| catalogue.streams().contains_key(*topic));
        existing.map(str::to_owned).collect()
    })
}

fn check_all(client: &Client, group_id: &str, topics: &BTreeSet<String>) -> Result<(), ErrorCode> {
    let checked = topics
        .iter()
        .try_for_each(|topic| check_in_group(client, group_id, topic));
    checked.map_err(|_| ErrorCode::GroupAuthorizationFailed)
}
