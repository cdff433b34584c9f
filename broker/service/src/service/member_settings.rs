//! Passes the settings of groups from the catalogue to their members, and to the core.

use felix_wire::{Backoff, GroupSettings, StreamName, SubscriptionName};

use super::group_settings::check_dead_letter_stream;
use crate::{
    auth::{policy::Action, session::Session},
    base::request_error::RequestError,
    context::BrokerContext,
    shards::shard::MemberView,
};

/// What holds for a member.
///
/// Kafka's settings go by a group's name alone, so their author may know nothing of this stream. They count only if they name a suitable
/// dead-letter stream to which the member may publish. So they neither drop its jobs nor hand them to a stranger.
pub(super) fn held_for_member(
    context: &BrokerContext,
    session: &Session,
    stream: &StreamName,
    group: &SubscriptionName,
) -> felix_catalogue::GroupSettings {
    let catalogue = context.catalogue.current();
    let settings = catalogue.group_settings(stream.as_str(), group.as_str());
    let is_usable = |letters: &str| {
        let jobs = context.catalogue.streams().get(stream.as_str());
        let found = jobs.and_then(|jobs| check_dead_letter_stream(context, &jobs, letters).ok());
        found.is_some_and(|letters| session.may(letters.name(), Action::Publish))
    };
    let has_entry = catalogue.group(stream.as_str(), group.as_str()).is_some();
    if has_entry || settings.dead_letters.as_deref().is_some_and(is_usable) {
        return settings;
    }
    felix_catalogue::GroupSettings::default()
}

/// What a member of a group has to know of its settings.
pub fn settings_for_members(
    context: &BrokerContext,
    session: &Session,
    stream: &StreamName,
    group: &SubscriptionName,
) -> GroupSettings {
    let version = context.catalogue.current().version();
    let settings = held_for_member(context, session, stream, group);
    GroupSettings {
        version,
        is_ordered: settings.is_ordered,
        has_dead_letters: settings.dead_letters.is_some(),
        max_attempts: settings.max_attempts,
        backoff: backoff_of(&settings),
    }
}

const fn backoff_of(settings: &felix_catalogue::GroupSettings) -> Backoff {
    Backoff {
        first_ms: settings.backoff_first_ms,
        max_ms: settings.backoff_max_ms,
    }
}

/// See [`felix_core::GroupAccess::set_backoff`].
pub(super) fn update_backoff(
    context: &BrokerContext,
    stream: &StreamName,
    member: MemberView<'_>,
) -> Result<(), RequestError> {
    let catalogue = context.catalogue.current();
    let backoff = backoff_of(&catalogue.group_settings(stream.as_str(), member.consumer.group.as_str()));
    Ok(member.apply(|groups, own| groups.set_backoff(own, backoff))?)
}
