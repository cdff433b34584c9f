//! Keeps a team from the groups of other namespaces. Their topics do not guard them if the team may read those too.

use std::collections::BTreeSet;

use felix_access::printable;
use felix_broker_service::access::record_shared;
use felix_kafka_protocol::ErrorCode;

use super::rights::{are_enforced, listed_name, subscribed};
use crate::{
    client::Client,
    coordinator::{CoordinatorState, namespace_of},
};

/// Refuses the id of a group under another team's prefix.
pub(super) fn check_name(client: &Client, group_id: &str) -> Result<(), ErrorCode> {
    if are_enforced(client)
        && let Some(reason) = client.session.group_denial(&listed_name(group_id), None)
    {
        // Most responses have no place for the message.
        client.context.warn("group_names", reason);
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    Ok(())
}

/// Whether the client is in a team, and another namespace has this id. An id under a team's prefix is always its own.
pub(crate) fn is_of_other_namespace(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<bool, ErrorCode> {
    if !are_enforced(client) {
        return Ok(false);
    }
    let Some(own) = client.session.team() else {
        return Ok(false);
    };
    let catalogue = client.broker.catalogue().current();
    if catalogue.team_of_name(group_id) == Some(&own) {
        return Ok(false);
    }
    if !was_used_by_others(client, loaded, group_id, &own)? {
        return Ok(false);
    }
    let name = listed_name(group_id);
    let mut topics = topics_of(client, loaded, group_id)?;
    if topics.is_empty() {
        topics.extend(catalogue.streams().keys().cloned());
    }
    Ok(!topics
        .iter()
        .any(|topic| catalogue.is_name_user(topic, &name, &own)))
}

fn was_used_by_others(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
    own: &str,
) -> Result<bool, ErrorCode> {
    let is_own = loaded.with_groups(|groups, _| groups.team_of(group_id).map(|team| team == own))?;
    if let Some(is_own) = is_own {
        return Ok(!is_own);
    }
    let last_user = loaded.last_namespace(group_id)?;
    if last_user.as_deref() == Some(own) {
        return Ok(false);
    }
    let catalogue = client.broker.catalogue().current();
    if catalogue.namespace_with_prefix(&listed_name(group_id)).is_some() {
        return Ok(true);
    }
    // A restored group has no last user, and must admit its team again.
    if last_user.is_none() {
        return Ok(false);
    }
    if loaded.has_had_members(group_id)? {
        return Ok(true);
    }
    // A tool of the cluster's owner, such as MirrorMaker, may have prepared the group on the team's own topics.
    let topics = topics_of(client, loaded, group_id)?;
    Ok(topics
        .iter()
        .any(|topic| catalogue.team_of_name(topic) != Some(own)))
}

fn topics_of(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
) -> Result<BTreeSet<String>, ErrorCode> {
    let mut topics = subscribed(client, loaded, group_id, None)?;
    topics.extend(loaded.committed_topics(group_id)?);
    Ok(topics)
}

/// Refuses the group of another namespace, unless it has this member.
pub(super) fn check_namespace(
    client: &Client,
    loaded: &CoordinatorState,
    group_id: &str,
    member_id: &str,
) -> Result<(), ErrorCode> {
    if is_of_other_namespace(client, loaded, group_id)?
        && !loaded.with_groups(|groups, _| {
            groups
                .get(group_id)
                .is_some_and(|group| group.has_member(member_id))
        })?
    {
        let group = printable(group_id);
        let reason = format_args!(
            "a client may not use the group {group}, because another namespace has used it first, or has its prefix; begin the group.id with the client's namespace and a dot"
        );
        client.context.warn("group_names", reason);
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    Ok(())
}

/// How a client uses a group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    Membership,
    /// It commits without being a member.
    Commit,
}

/// Has the catalogue record it if the client is in another namespace than the group's team or last user, and one of the two is a team.
pub(super) async fn report_sharing(client: &Client, loaded: &CoordinatorState, group_id: &str, how: Use) {
    let catalogue = client.broker.catalogue().current();
    if catalogue.teams().teams.is_empty() {
        return;
    }
    let Some(identity) = client.session.owner() else {
        return;
    };
    let own = namespace_of(&identity);
    let Ok(Some(other)) = other_namespace(loaded, group_id, own) else {
        return;
    };
    let is_team = |namespace: &str| catalogue.teams().teams.contains_key(namespace);
    if !is_team(own) && !is_team(&other) {
        return;
    }
    let name = listed_name(group_id);
    let topics = match how {
        Use::Membership => subscribed(client, loaded, group_id, None),
        Use::Commit => topics_of(client, loaded, group_id),
    };
    for topic in topics.unwrap_or_default() {
        // A tool may prepare a group on a team's own topic. It shares the group only as a member, and reports that itself.
        let team = catalogue.team_of_name(&topic);
        if team.is_none_or(|team| team != own && how == Use::Membership) {
            record_shared(&client.broker, &client.session, &topic, &name, &other).await;
        }
    }
}

fn other_namespace(
    loaded: &CoordinatorState,
    group_id: &str,
    own: &str,
) -> Result<Option<String>, ErrorCode> {
    let team = loaded.with_groups(|groups, _| groups.team_of(group_id).map(str::to_owned))?;
    let last = loaded.last_namespace(group_id)?;
    Ok([team, last].into_iter().flatten().find(|other| other != own))
}
