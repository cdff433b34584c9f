//! Creates a group in all shards of its stream, or resets it, at an offset for each shard.
//!
//! All leaders are asked before any shard changes, so a refusal usually changes none. Each step may be repeated. If a creation fails
//! half-way, the shards that it has not reached get the group with its first member, and then skip no record that had an offset.

use std::collections::BTreeMap;

use felix_admin::{GroupKind, GroupUsers};
use felix_core::GroupRefusal;
use felix_wire::{ErrorCode, SubscriptionName};

use super::{
    access::check_charge,
    leaders::request_leaders,
    peers::{Serve, find},
};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{CreateGroupAt, ListGroups, ListTails, ResetGroupAt, ResetTo},
    shards::{shard::GroupError, streams::Stream},
    subscriptions::{committed_offsets::check_logs_are_open, group_admin, groups::placement},
};

/// Where a group is to be.
pub struct Placement {
    /// The offset of the next record, by the number of its shard.
    pub offsets: BTreeMap<u32, u64>,
    /// Where a new group begins in the other shards. A reset leaves those alone.
    pub start: ResetTo,
    /// Whether the group is ordered. `None` takes a group of either kind, and creates a shared one.
    pub is_ordered: Option<bool>,
    /// The clients for which a new group is meant. Share consumers are refused while a log is larger than its team is charged.
    pub users: GroupUsers,
    /// What becomes of a group that exists.
    pub if_exists: IfExists,
}

/// What [`place_group`] does with a group that exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfExists {
    /// It stays where it is, and is only created in the shards that lack it. So a creation can be repeated.
    Keep,
    /// It moves to the offsets, and forgets its attempts there. That fails with `TooManyMembers` while it has any.
    Reset,
}

/// Why a group was not placed.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    /// The stream lacks a shard or an offset. No shard has changed.
    #[error("{0}")]
    Offsets(String),
    /// A broker has refused, or does not respond.
    #[error("{}", .0.message)]
    Request(RequestError),
}

impl From<RequestError> for PlacementError {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

/// Creates the group in all shards, and returns whether it is new. Fails with `UpgradeInProgress` until the upgrade is finalized.
pub async fn place_group(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    placement: &Placement,
) -> Result<bool, PlacementError> {
    if !context.catalogue.current().is_finalized() {
        let message = "a group can be created or reset at offsets only after the upgrade is finalized; upgrade all brokers, and remove hold_formats_at";
        return Err(RequestError::new(ErrorCode::UpgradeInProgress, message).into());
    }
    let tails = request_leaders(context, stream, &ListTails(stream.name().to_string())).await?;
    check_offsets(&placement.offsets, &tails.into_iter().flatten().collect())?;
    let exists = check_group(context, stream, name, placement).await?;
    let resets = exists && placement.if_exists == IfExists::Reset;
    let mut creation = CreateGroupAt {
        stream: stream.name().to_string(),
        incarnation: stream.incarnation().to_string(),
        name: name.to_string(),
        is_ordered: placement.is_ordered == Some(true),
        users: placement.users,
        start: placement.start,
        offsets: placement.offsets.clone(),
    };
    if resets {
        // A reset makes shard 0 forget the group's start, by which the shards that lack the group would begin.
        creation.offsets.clear();
    }
    // The leader of shard 0 is asked first.
    request_leaders(context, stream, &creation).await?;
    if resets {
        let reset = ResetGroupAt {
            stream: creation.stream,
            incarnation: creation.incarnation,
            name: creation.name,
            offsets: placement.offsets.clone(),
        };
        request_leaders(context, stream, &reset).await?;
    }
    Ok(!exists)
}

fn check_offsets(offsets: &BTreeMap<u32, u64>, tails: &BTreeMap<u32, u64>) -> Result<(), PlacementError> {
    for (shard, offset) in offsets {
        let message = match tails.get(shard) {
            Some(tail) if offset <= tail => continue,
            Some(tail) => {
                format!("shard {shard} ends at offset {tail}, before {offset}; give at most {tail}")
            }
            None => format!("the stream has no shard {shard}; give one below {}", tails.len()),
        };
        return Err(PlacementError::Offsets(message));
    }
    Ok(())
}

/// Returns whether the group exists.
async fn check_group(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    placement: &Placement,
) -> Result<bool, RequestError> {
    let parts = request_leaders(context, stream, &ListGroups(stream.name().to_string())).await?;
    let groups = group_admin::merge(parts.concat());
    let Some(group) = groups.iter().find(|group| group.name == name.as_str()) else {
        return Ok(false);
    };
    let other_kind = match (group.kind, placement.is_ordered) {
        (GroupKind::Shared, Some(true)) => Some(felix_wire::GroupKind::Shared),
        (GroupKind::Ordered, Some(false)) => Some(felix_wire::GroupKind::Ordered),
        (GroupKind::Responders, _) => Some(felix_wire::GroupKind::Responders),
        _ => None,
    };
    if let Some(kind) = other_kind {
        return Err(GroupError::from(GroupRefusal::KindMismatch(kind)).into());
    }
    if placement.if_exists == IfExists::Reset && !group.members.is_empty() {
        return Err(GroupError::from(GroupRefusal::HasMembers).into());
    }
    Ok(true)
}

impl Serve<BrokerContext> for ListTails {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.0)?;
        check_logs_are_open(&stream)?;
        let mut tails = Vec::new();
        for (number, shard) in stream.shards() {
            tails.push((number as u32, shard.tail()?.0));
        }
        Ok(tails)
    }
}

impl Serve<BrokerContext> for CreateGroupAt {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        if self.users == GroupUsers::ShareConsumers {
            let stream = find(context, &self.stream)?;
            for (_, shard) in stream.shards() {
                check_charge(&stream, &shard)?;
            }
        }
        placement::create_in_own_shards(context, self).await
    }
}

impl Serve<BrokerContext> for ResetGroupAt {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        placement::reset_in_own_shards(context, self).await
    }
}
