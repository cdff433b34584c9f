//! Compares what a member gives its group with the group's stored settings, and checks dead-letter streams for all entrances.

use std::{sync::Arc, time::Duration};

use felix_catalogue::{Catalogue, ChangeError, GroupSettings, GroupSpec, SettingsRefusal};
use felix_wire::{ErrorCode, GroupKind, StreamName, SubscriptionName};

use super::group_names::names_in_use;
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{catalogue::CatalogueError, streams::Stream},
    subscriptions::groups::lookup::{GroupPresence, presence_of_group},
};

/// A member stores its settings before it creates its group. For this long, settings without a group are therefore kept.
const JOIN_TIME: Duration = Duration::from_secs(60);

/// What a program has given its member.
#[derive(Clone, Debug, Default)]
pub struct MemberSettings {
    /// Whether it asks for an ordered group.
    pub is_ordered: bool,
    /// The stream for dead letters, and the attempts before a job becomes one.
    pub dead_letters: Option<(StreamName, u32)>,
}

/// Returns what holds for a new member. An undeclared group stores its dead letters, and a declared one refuses it if it contradicts.
/// The caller has checked the member's rights to the group, and its right to publish to the stream that it names.
pub async fn admit_member_settings(
    context: &BrokerContext,
    stream: &Stream,
    group: &SubscriptionName,
    given: &MemberSettings,
) -> Result<GroupSettings, RequestError> {
    let stream_name = stream.name().as_str();
    let mut catalogue = context.catalogue.current();
    let held = catalogue.group_settings(stream_name, group.as_str());
    if check_member(group, &held, given).is_err() {
        // The declaration may just have been changed through another broker.
        context.catalogue.catch_up().await.ok();
        catalogue = context.catalogue.current();
    }
    let entry = catalogue.group(stream_name, group.as_str());
    if let Some((letters, attempts)) = &given.dead_letters
        && !entry.is_some_and(|entry| entry.is_declared())
    {
        check_new_dead_letter_stream(context, stream, letters.as_str()).await?;
        let spec = GroupSpec {
            max_attempts: Some(*attempts),
            dead_letters: Some(letters.to_string()),
            ..GroupSpec::default()
        };
        if entry.is_none_or(|entry| entry.spec != spec) && may_join(context, stream, group, given).await? {
            catalogue = store(context, stream, group, &spec).await?;
        }
    }
    let mut held = catalogue.group_settings(stream_name, group.as_str());
    check_member(group, &held, given)?;
    held.is_ordered |= given.is_ordered;
    Ok(held)
}

/// A member of the wrong kind is refused when it joins, and must not have changed the group's settings by then.
async fn may_join(
    context: &BrokerContext,
    stream: &Stream,
    group: &SubscriptionName,
    given: &MemberSettings,
) -> Result<bool, RequestError> {
    let wanted = if given.is_ordered {
        GroupKind::Ordered
    } else {
        GroupKind::Shared
    };
    let presence = presence_of_group(context, stream, group).await?;
    Ok(!matches!(presence, GroupPresence::Exists(kind) if kind != wanted))
}

/// Refuses a member that contradicts a declared group. What it leaves out contradicts nothing.
fn check_member(
    group: &SubscriptionName,
    held: &GroupSettings,
    given: &MemberSettings,
) -> Result<(), RequestError> {
    if !held.is_declared {
        return Ok(());
    }
    let message = match &given.dead_letters {
        _ if given.is_ordered && !held.is_ordered => format!(
            "group {group} is declared without order, but the member asks for an ordered group; leave that out, or use another group"
        ),
        Some((letters, attempts))
            if held.dead_letters.as_deref() != Some(letters.as_str())
                || held.max_attempts != Some(*attempts) =>
        {
            format!(
                "group {group} is declared with {}, but the member gives maxAttempts {attempts} and deadLetters {letters}; leave them out of the program, or change the declaration",
                held.failure_policy()
            )
        }
        Some(_) | None => return Ok(()),
    };
    Err(RequestError::new(ErrorCode::GroupKindMismatch, message))
}

/// At a limit, the settings of the stream's ended groups make room.
async fn store(
    context: &BrokerContext,
    stream: &Stream,
    group: &SubscriptionName,
    spec: &GroupSpec,
) -> Result<Arc<Catalogue>, RequestError> {
    let now = context.clock.now().0;
    let put = |next: &mut Catalogue| {
        next.store_member_settings(stream.name().as_str(), group.as_str(), spec.clone(), now)
    };
    let mut stored = context.catalogue.change(put).await;
    if let Err(CatalogueError::Change(ChangeError::Group(SettingsRefusal::TooMany(..)))) = stored {
        let in_use = names_in_use(context, stream).await?;
        let before = now.saturating_sub(JOIN_TIME.as_nanos() as u64);
        let replace = |next: &mut Catalogue| {
            next.forget_ended_groups(stream.name().as_str(), &in_use, before);
            put(next)
        };
        stored = context.catalogue.change(replace).await;
    }
    Ok(stored.map_err(refusal)?.1)
}

fn refusal(error: CatalogueError) -> RequestError {
    let code = match &error {
        CatalogueError::Change(ChangeError::NotFinalized { .. }) => ErrorCode::UpgradeInProgress,
        CatalogueError::Change(ChangeError::NotFound) => ErrorCode::UnknownStream,
        CatalogueError::Change(ChangeError::Group(SettingsRefusal::TooMany(..))) => ErrorCode::TooManyGroups,
        CatalogueError::Change(_) => ErrorCode::PolicyNotAllowed,
        CatalogueError::Store(_) | CatalogueError::Logs(_) => ErrorCode::NotLeader,
    };
    RequestError::new(code, format!("the group's settings are not stored: {error}"))
}

/// Finds the stream `letters`, if it may take the dead letters of `jobs`. The error is `UnknownStream` or `PolicyNotAllowed`.
pub fn check_dead_letter_stream(
    context: &BrokerContext,
    jobs: &Stream,
    letters: &str,
) -> Result<Arc<Stream>, RequestError> {
    let unsuitable = |reason: &dyn std::fmt::Display| {
        let letters = felix_access::printable(letters);
        let message = format!(
            "{letters} cannot take the dead letters of {}: {reason}",
            jobs.name()
        );
        RequestError::new(ErrorCode::PolicyNotAllowed, message)
    };
    let name = StreamName::new(letters).map_err(|error| unsuitable(&error))?;
    if name == *jobs.name() {
        return Err(unsuitable(&"it is the group's own stream; name another one"));
    }
    let Some(found) = context.catalogue.streams().get(letters) else {
        let message = format!("the dead-letter stream {name} does not exist; create it");
        return Err(RequestError::new(ErrorCode::UnknownStream, message));
    };
    felix_dead_letter::check_stream(jobs.class(), found.class(), found.is_compacted())
        .map_err(|error| unsuitable(&error))?;
    Ok(found)
}

/// The same for a stream that is being named, and that may just have been created through another broker.
pub(crate) async fn check_new_dead_letter_stream(
    context: &BrokerContext,
    jobs: &Stream,
    letters: &str,
) -> Result<(), RequestError> {
    if check_dead_letter_stream(context, jobs, letters).is_ok() {
        return Ok(());
    }
    let caught_up = context.catalogue.catch_up().await;
    caught_up.map_err(|error| RequestError::new(ErrorCode::NotLeader, error.to_string()))?;
    check_dead_letter_stream(context, jobs, letters).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(declared: &GroupSpec, is_ordered: bool, letters: Option<(&str, u32)>) -> Result<(), String> {
        let given = MemberSettings {
            is_ordered,
            dead_letters: letters.map(|(name, attempts)| (StreamName::new(name).unwrap(), attempts)),
        };
        let group = SubscriptionName::new("payers").unwrap();
        check_member(&group, &declared.settings(true), &given).map_err(|error| error.message)
    }

    #[test]
    fn a_member_contradicts_a_declared_group_only_by_what_it_gives() {
        let declared = GroupSpec {
            ordered: true,
            dead_letters: Some("dead".to_owned()),
            ..GroupSpec::default()
        };
        assert_eq!(check(&declared, false, None), Ok(()));
        assert_eq!(check(&declared, true, Some(("dead", 5))), Ok(()));
        let refused = check(&declared, true, Some(("dead", 3))).unwrap_err();
        assert!(
            refused.contains("maxAttempts 5") && refused.contains("maxAttempts 3"),
            "{refused}"
        );
        check(&declared, true, Some(("other", 5))).unwrap_err();
        check(&GroupSpec::default(), false, Some(("dead", 5))).unwrap_err();
        check(&GroupSpec::default(), true, None).unwrap_err();
    }
}
