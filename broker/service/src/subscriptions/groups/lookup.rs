//! Asks a shard, on whichever broker, what it knows about a group.

use std::sync::Arc;

use felix_core::Users;
use felix_wire::{ErrorCode, GroupKind, ShardId, SubscriptionName};

use crate::{
    base::request_error::RequestError,
    cluster::shard_leader::ShardLeader,
    context::BrokerContext,
    peers::{
        group_response::{Found, GroupResponse},
        requests::GroupQuery,
    },
    shards::{
        lookup::find_shard,
        shard::{ControlStateError, GroupError},
        streams::Stream,
    },
};

pub(super) async fn in_shard(
    context: &BrokerContext,
    stream: &Stream,
    shard: ShardId,
    name: &SubscriptionName,
) -> Result<Found, RequestError> {
    let Some(cluster) = context.cluster.as_deref() else {
        return in_own_shard(context, stream, shard, name).await;
    };
    let request = GroupQuery {
        stream: stream.name().to_string(),
        incarnation: stream.incarnation().to_string(),
        shard: shard.0,
        name: name.to_string(),
    };
    let Some((leader, response)) = ShardLeader::request(cluster, stream, shard, &request).await? else {
        return in_own_shard(context, stream, shard, name).await;
    };
    response.decode().ok_or_else(|| {
        cluster.unreachable_error(leader, &format!("shard {shard} of stream {}", stream.name()))
    })
}

pub(super) async fn in_own_shard(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    name: &SubscriptionName,
) -> Result<Found, RequestError> {
    let shard = find_shard(stream, number)?;
    let recovered = shard.recovered().await;
    recovered.map_err(|_| GroupError::Log(ControlStateError::Failed))?;
    let now = context.session_clock.now();
    let lookup = shard.lookup_group(name, now)?;
    let has_losses = super::has_losses(context, stream, number, &shard)?;
    Ok(shard.try_read_core(|core| Found {
        lookup,
        has_losses,
        first_shards: core.groups().first_shards(name),
        users: core.groups().users(name),
        is_full: core.groups().is_full(),
        age: core.groups().age(name, now),
    })?)
}

/// The response to [`GroupQuery`].
pub(crate) async fn for_peer(
    context: &BrokerContext,
    query: &GroupQuery,
) -> Result<GroupResponse, RequestError> {
    let (stream, name) = parse(context, &query.stream, &query.incarnation, &query.name)?;
    let found = in_own_shard(context, &stream, ShardId(query.shard), &name).await?;
    Ok(GroupResponse::encode(found))
}

/// The stream and the group that a peer names.
pub(super) fn parse(
    context: &BrokerContext,
    stream: &str,
    incarnation: &str,
    group: &str,
) -> Result<(Arc<Stream>, SubscriptionName), RequestError> {
    let found = context.catalogue.streams().get_incarnation(stream, incarnation);
    found.zip(SubscriptionName::new(group).ok()).ok_or_else(|| {
        let message = format!("stream {stream} is being created or deleted; try again");
        RequestError::new(ErrorCode::NotLeader, message)
    })
}

/// What a stream has under a group's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupPresence {
    /// A group of this kind.
    Exists(GroupKind),
    /// A shared group that share consumers have created so lately that other shards may still lack it.
    BeingCreated,
    /// No group yet.
    Absent,
    /// No group, and no room for another one.
    NoRoom,
}

/// Asks shard 0, which creates all groups first.
pub async fn presence_of_group(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
) -> Result<GroupPresence, RequestError> {
    let found = in_shard(context, stream, ShardId(0), name).await?;
    Ok(match found.lookup.group {
        Some(group) if group.start.is_some() && found.users == Users::ShareConsumers => {
            GroupPresence::BeingCreated
        }
        Some(group) => GroupPresence::Exists(group.kind),
        None if found.is_full => GroupPresence::NoRoom,
        None => GroupPresence::Absent,
    })
}
