//! Creates or resets a group at given offsets in the shards that this broker leads. `service/group_placement.rs` directs that.

use std::sync::Arc;

use felix_wire::{
    ErrorCode, GroupKind, JoinGroup, MemberId, Offset, ShardId, Start, Subscribe, SubscriptionName,
};
use futures::future::join_all;

use super::{create, decide, hosted::join_request, lookup, storage};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::{
        group_response::stored_users,
        requests::{CreateGroupAt, ResetGroupAt},
    },
    shards::{lookup::confirmed, shard::ShardHandle, streams::Stream},
    subscriptions::cursor::Cursor,
};

/// The most shards that are changed at a time. Each waits for a sync.
const SHARDS_AT_ONCE: usize = 64;

/// Creates the group in the shards that lack it, and waits until that is stored.
pub(crate) async fn create_in_own_shards(
    context: &BrokerContext,
    request: &CreateGroupAt,
) -> Result<(), RequestError> {
    let (stream, name) = lookup::parse(context, &request.stream, &request.incarnation, &request.name)?;
    let mut shards = stream.shards();
    // Shard 0 decides that the group exists.
    if let Some((_, first)) = shards.extract_if(.., |(number, _)| *number == 0).next() {
        create_in(context, &stream, ShardId(0), &first, &name, request).await?;
    }
    for some in shards.chunks(SHARDS_AT_ONCE) {
        let mut creations = Vec::new();
        for (number, shard) in some {
            let number = ShardId(*number as u32);
            creations.push(create_in(context, &stream, number, shard, &name, request));
        }
        join_all(creations).await.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

async fn create_in(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &Arc<ShardHandle>,
    name: &SubscriptionName,
    request: &CreateGroupAt,
) -> Result<(), RequestError> {
    let own = lookup::in_own_shard(context, stream, number, name).await?;
    if own.lookup.group.is_none() {
        let mut join = join_request(stream, number, name, MemberId(0), request.start.into());
        if request.is_ordered {
            join.kind = GroupKind::Ordered;
        }
        if number != ShardId(0) {
            let first = lookup::in_shard(context, stream, ShardId(0), name).await?;
            let deleted = || RequestError::new(ErrorCode::NotLeader, "the group is being deleted; try again");
            let config = first.lookup.group.ok_or_else(deleted)?;
            join.generation = config.generation;
            join.kind = config.kind;
        }
        if request.offsets.is_empty() {
            create(context, stream, shard, &join, stored_users(request.users)).await?;
        } else {
            create_at(context, stream, shard, join, request).await?;
        }
    }
    Ok(shard.store_groups(context.clock.now()).await?)
}

async fn create_at(
    context: &BrokerContext,
    stream: &Stream,
    shard: &Arc<ShardHandle>,
    join: JoinGroup,
    request: &CreateGroupAt,
) -> Result<(), RequestError> {
    let number = join.subscribe.shard;
    let users = stored_users(request.users);
    let mut decided = decide(context, stream, shard, &join, users).await?;
    // A shard that this request fails to reach goes by the start in shard 0, and must skip nothing.
    decided.config.start = Some(Start::Earliest);
    let given = request.offsets.get(&number.0);
    let start = given.map_or_else(|| request.start.into(), |offset| Start::Offset(Offset(*offset)));
    let from = first_offset(context, stream, number, shard, start).await?;
    storage::prepare(context, shard)?;
    let now = context.session_clock.now();
    let created = shard.create_group(decided.users, &join.group, decided.config, from, now);
    confirmed(shard, created).await
}

/// Moves the group in the shards that have an offset, and waits until that is stored.
pub(crate) async fn reset_in_own_shards(
    context: &BrokerContext,
    request: &ResetGroupAt,
) -> Result<(), RequestError> {
    let (stream, name) = lookup::parse(context, &request.stream, &request.incarnation, &request.name)?;
    for (number, shard) in stream.shards() {
        let number = ShardId(number as u32);
        let Some(offset) = request.offsets.get(&number.0) else {
            continue;
        };
        let start = Start::Offset(Offset(*offset));
        let from = first_offset(context, &stream, number, &shard, start).await?;
        storage::prepare(context, &shard)?;
        let (wall, now) = (context.clock.now(), context.session_clock.now());
        shard.reset_group(&name, start, from, wall, now).await?;
    }
    Ok(())
}

/// A group begins where a subscription would, and is refused for the same reasons.
async fn first_offset(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &Arc<ShardHandle>,
    start: Start,
) -> Result<Offset, RequestError> {
    let subscribe = Subscribe::new(stream.name().clone(), number, start);
    let (_, started) = Cursor::open(context, stream, shard, &subscribe, None).await?;
    Ok(started.from)
}
