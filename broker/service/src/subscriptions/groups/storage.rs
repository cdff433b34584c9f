//! Tells the groups of a shard what they need to store their state: the wall time, and the allowance in the log.

use crate::{
    context::BrokerContext,
    shards::shard::{GroupError, ShardHandle},
};

/// Has to precede the creation, a join or a reset of a group, and each tick.
pub(crate) fn prepare(context: &BrokerContext, shard: &ShardHandle) -> Result<(), GroupError> {
    shard.prepare_groups(
        context.clock.now(),
        context.session_clock.now(),
        context.has_found_older_catalogue,
    )
}

/// Lets the groups write the failures that they have deferred, because the broker stops.
pub(crate) fn flush_failures(context: &BrokerContext) {
    for stream in context.catalogue.streams().durable() {
        for (_, shard) in stream.shards() {
            shard.flush_failures();
        }
    }
}
