//! Hands records of one shard back to a consumer group, for the admin API.

use std::collections::BTreeSet;

use felix_admin::{RedriveGroup, Redriven};
use felix_core::{Delivery, SnapshotCursor};
use felix_wire::{ErrorCode, Offset, ShardId, SubscriptionName};

use super::{cursor::ReadCredit, groups::storage, log_cursor::LogCursor};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{
        lookup::{confirmed, find_shard},
        shard::ShardHandle,
        streams::Stream,
    },
};

/// Redrives in a shard that this broker leads, and returns once that is stored.
pub(crate) async fn redrive(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    request: &RedriveGroup,
) -> Result<Redriven, RequestError> {
    let shard = find_shard(stream, ShardId(request.shard))?;
    storage::prepare(context, &shard)?;
    // In another incarnation, the offsets belong to other records.
    if shard.incarnation.to_string() != request.incarnation {
        return Ok(Redriven {
            gone: request.offsets.clone(),
            busy: Vec::new(),
        });
    }
    let mut offsets = Vec::from_iter(request.offsets.iter().copied().map(Offset));
    let replaced = replaced(context, &shard, &offsets).await?;
    offsets.retain(|offset| !replaced.contains(offset));
    let taken = shard.redrive_group(name, &offsets, context.session_clock.now());
    let mut left = confirmed(&shard, taken).await?;
    left.gone.extend(replaced);
    shard.store_groups(context.clock.now()).await?;
    let numbers = |offsets: Vec<Offset>| offsets.into_iter().map(|offset| offset.0).collect();
    Ok(Redriven {
        gone: numbers(left.gone),
        busy: numbers(left.busy),
    })
}

/// The offsets whose records compaction has removed. The group would pass them without a gap.
async fn replaced(
    context: &BrokerContext,
    shard: &ShardHandle,
    offsets: &[Offset],
) -> Result<BTreeSet<Offset>, RequestError> {
    let (Some(log), Some(snapshot)) = (shard.disk_log(), shard.snapshot()?) else {
        return Ok(BTreeSet::new());
    };
    let horizon = snapshot.horizon();
    let mut missing = BTreeSet::from_iter(offsets.iter().copied().filter(|offset| *offset < horizon));
    let mut cursor = LogCursor::internal(context, shard, log, SnapshotCursor::resume(horizon), Offset::ZERO);
    while let Some(&next) = missing.range(cursor.next()..).next() {
        cursor.skip_to(next);
        let mut deliveries = Vec::new();
        let _source = cursor
            .poll(ReadCredit { ring: 0, log: 0 }, &mut deliveries)
            .await?;
        if deliveries.is_empty() {
            let message = "the shard's log waits for its repair; try again";
            return Err(RequestError::new(ErrorCode::Overloaded, message));
        }
        for delivery in &deliveries {
            if let Delivery::Batch { batch, .. } = delivery
                && !batch.is_control()
            {
                let records = batch
                    .try_records()
                    .expect("a compacted stream has no compressed batch");
                for record in records.flatten() {
                    missing.remove(&record.offset(batch.base_offset()));
                }
            }
        }
    }
    Ok(missing)
}
