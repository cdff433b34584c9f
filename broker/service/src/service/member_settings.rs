//! Passes the settings of groups from the catalogue to their members, and to the core.

use felix_wire::{Backoff, GroupSettings, StreamName, SubscriptionName};

use crate::{base::request_error::RequestError, context::BrokerContext, shards::shard::MemberView};

/// What the members of a group have to know of its settings.
pub fn settings_for_members(
    context: &BrokerContext,
    stream: &StreamName,
    group: &SubscriptionName,
) -> GroupSettings {
    let catalogue = context.catalogue.current();
    let settings = catalogue.group_settings(stream.as_str(), group.as_str());
    GroupSettings {
        version: catalogue.version(),
        is_ordered: settings.is_ordered,
        has_dead_letters: settings.dead_letters.is_some(),
        max_attempts: settings.max_attempts,
        backoff: Backoff {
            first_ms: settings.backoff_first_ms,
            max_ms: settings.backoff_max_ms,
        },
    }
}

/// See [`felix_core::GroupAccess::set_backoff`].
pub(super) fn update_backoff(
    context: &BrokerContext,
    stream: &StreamName,
    member: MemberView<'_>,
) -> Result<(), RequestError> {
    let backoff = settings_for_members(context, stream, &member.consumer.group).backoff;
    Ok(member.apply(|groups, own| groups.set_backoff(own, backoff))?)
}
