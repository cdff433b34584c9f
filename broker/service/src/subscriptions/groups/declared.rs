//! Creates each declared group in the shards of this broker that lack it: those of a new stream, added ones, and those that have lost it.
//! Its lag is then true before any worker runs, which an autoscaler needs to start the first.

use std::{sync::Arc, time::Duration};

use felix_catalogue::{GroupEntry, GroupStart};
use felix_core::Users;
use felix_wire::{ErrorCode, ErrorKind, GroupKind, MemberId, Nanos, ShardId, Start, SubscriptionName};
use tokio::time;

use super::{create, has_losses, hosted::join_request, lookup};
use crate::{
    base::{request_error::RequestError, shutdown::Phase},
    context::BrokerContext,
    shards::{shard::ShardHandle, streams::Stream},
};

/// The longest time between two looks at the shards. A change of the catalogue causes one at once.
const INTERVAL: Duration = Duration::from_secs(1);

/// The kind and the start with which a group has to be created, if it is declared.
pub(super) fn kind_and_start(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
) -> Option<(GroupKind, Start)> {
    let catalogue = context.catalogue.current();
    let entry = catalogue.group(stream.name().as_str(), name.as_str());
    let GroupEntry { spec, since_ns, .. } = entry.filter(|entry| entry.is_declared())?;
    let kind = if spec.ordered {
        GroupKind::Ordered
    } else {
        GroupKind::Shared
    };
    let start = match spec.start {
        GroupStart::Earliest => Start::Earliest,
        GroupStart::Latest => Start::Time(Nanos(*since_ns)),
        GroupStart::Time(time) => Start::Time(Nanos(time)),
    };
    Some((kind, start))
}

/// Returns when the broker begins to stop.
pub(crate) async fn run(context: &BrokerContext) {
    let mut catalogues = context.catalogue.watch();
    while !context.stopping.has_reached(Phase::Draining) {
        let catalogue = Arc::clone(&catalogues.borrow_and_update());
        for (stream, entry) in catalogue.streams() {
            let names = entry
                .declared_groups()
                .map(|(name, _)| SubscriptionName::new(name));
            let names = Vec::from_iter(names.flatten());
            // An added shard takes no records before its growth is complete.
            if !names.is_empty()
                && !entry.is_growing()
                && let Some(stream) = context.catalogue.streams().get(stream)
            {
                create_missing(context, &stream, &names).await;
            }
        }
        if let Ok(Err(_)) = time::timeout(INTERVAL, catalogues.changed()).await {
            // The broker has left its cluster.
            return;
        }
        context
            .catalogue
            .until_applied(context.catalogue.current().version())
            .await;
    }
}

async fn create_missing(context: &BrokerContext, stream: &Stream, names: &[SubscriptionName]) {
    for (number, shard) in stream.shards() {
        if shard.disk_log().is_some() && shard.check_log().is_err() {
            continue;
        }
        let mut has_created = false;
        let mut is_unavailable = false;
        for name in names {
            match ensure(context, stream, ShardId(number as u32), &shard, name).await {
                Ok(is_new) => has_created |= is_new,
                Err(error) if error.refusal.code.kind() == ErrorKind::DoNotRetry => {
                    let (stream, reason) = (stream.name(), error.message);
                    let message = format!(
                        "shard {number} of stream {stream} lacks the declared group {name}: {reason}"
                    );
                    context.warn("declared groups", message);
                }
                Err(_) => {
                    is_unavailable = true;
                    break;
                }
            }
        }
        // They are stored together, because a group counts an earlier control batch as lag. After a failure, a later write has them.
        if has_created {
            shard.store_groups(context.clock.now()).await.ok();
        }
        // The other shards would wait for the same broker.
        if is_unavailable {
            return;
        }
        tokio::task::consume_budget().await;
    }
}

/// Returns whether the group is new in this shard. The caller has to store it.
async fn ensure(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &Arc<ShardHandle>,
    name: &SubscriptionName,
) -> Result<bool, RequestError> {
    if shard
        .lookup_group(name, context.session_clock.now())?
        .group
        .is_some()
    {
        return Ok(false);
    }
    // A deletion removes the declaration first, so this tells a deleted group from a missing one.
    if number == ShardId(0) {
        let caught_up = context.catalogue.catch_up().await;
        caught_up.map_err(|error| RequestError::new(ErrorCode::NotLeader, error.to_string()))?;
    }
    let Some((kind, start)) = kind_and_start(context, stream, name) else {
        return Ok(false);
    };
    let mut request = join_request(stream, number, name, MemberId(0), start);
    request.kind = kind;
    // The shard has had the group, and owes its members a gap.
    request.resumes = has_losses(context, stream, number, shard)?;
    if number != ShardId(0) {
        let first = lookup::in_shard(context, stream, ShardId(0), name).await?;
        let Some(config) = first.lookup.group else {
            return Ok(false);
        };
        request.generation = config.generation;
    }
    create(context, stream, shard, &request, Users::Felix).await?;
    Ok(true)
}
