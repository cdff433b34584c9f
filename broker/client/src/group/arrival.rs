//! Turns a `jobs` frame into records, and finds those that have come before their time.

use felix_wire::{Batch, GroupKind, Jobs, ShardId};

use super::{
    deliver_at::{due_at, postponement},
    state::{Arrival, Prefetched, Settings},
};
use crate::{error::SubscribeError, received::ReceivedBatch};

/// Checks the batches of a frame and splits them into records, outside of the member's lock.
pub(super) fn decode(
    shard: ShardId,
    jobs: Jobs,
    kind: GroupKind,
    settings: &Settings,
) -> Result<Arrival, SubscribeError> {
    let mut records = Vec::new();
    let mut early = Vec::new();
    let mut bytes = 0;
    for entry in jobs.batches {
        bytes += entry.batch.len() as u64;
        let batch = Batch::check(entry.batch).map_err(SubscribeError::damaged)?;
        let batch = batch.into_plain().map_err(SubscribeError::damaged)?;
        let stored_at = batch.append_time();
        records.reserve(batch.record_count() as usize);
        for record in ReceivedBatch::whole(shard, batch).records() {
            let record = record?.to_received();
            if !record.headers.is_empty()
                && kind != GroupKind::Ordered
                && let Some(until) = postponement(&record)
            {
                early.push((record.offset, until));
                continue;
            }
            records.push(Prefetched {
                key_hash: settings.key_hash(&record),
                due_at: due_at(&record).filter(|_| settings.waits_for_deliver_at),
                record,
                stored_at,
                attempt: entry.attempt,
                expires_in_ms: entry.expires_in_ms,
            });
        }
    }
    Ok(Arrival {
        is_isolated: jobs.isolated,
        backlog: jobs.backlog,
        bytes,
        records,
        early,
    })
}
