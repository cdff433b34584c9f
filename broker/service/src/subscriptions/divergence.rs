//! Refuses a reader whose position belongs to records that the log no longer has, because its volume is an older copy that nobody has
//! marked. Such a log gives the same offsets to new records, which the reader would skip.

use std::sync::Arc;

use felix_core::{Delivery, Isolation, Source};
use felix_log::{Read, Reader, ShardLog};
use felix_wire::{AppendBound, Batch, ErrorCode, Offset, Start, Subscribe};

use super::log_cursor::unreadable;
use crate::{base::request_error::RequestError, context::BrokerContext, shards::shard::ShardHandle};

/// Fails if the log contradicts the [append bound](Subscribe::append_bound) of the request.
pub(super) async fn check(
    context: &BrokerContext,
    shard: &ShardHandle,
    log: &Arc<ShardLog>,
    request: &Subscribe,
) -> Result<(), RequestError> {
    let (Some(bound), Start::Offset(start)) = (request.append_bound, request.start) else {
        return Ok(());
    };
    // A reader of a former incarnation gets a gap, and a start beyond the end has an error of its own.
    if request.incarnation != shard.incarnation || start > shard.tail()? {
        return Ok(());
    }
    let batch = batch_at(context, shard, log, bound.offset).await?;
    if !batch.is_some_and(|batch| exceeds(&batch, bound)) {
        return Ok(());
    }
    let message = format!(
        "the reader has reached offset {start} with records that the shard no longer has, as after its volume was restored from an older copy; \
        subscribe again at the earliest record, or at the time of that copy"
    );
    Err(RequestError::new(ErrorCode::LogDiverged, message))
}

/// A batch that stands for lost records exceeds no bound, because the reader gets a gap for it.
fn exceeds(batch: &Batch, bound: AppendBound) -> bool {
    batch.base_offset() <= bound.offset && batch.append_time() > bound.time && !batch.is_loss()
}

/// `None` if the batch was removed, is damaged, or is not synced.
async fn batch_at(
    context: &BrokerContext,
    shard: &ShardHandle,
    log: &Arc<ShardLog>,
    offset: Offset,
) -> Result<Option<Batch>, RequestError> {
    let mut in_ring = Vec::new();
    let (source, _) = shard.read_as(Isolation::Uncommitted, offset, 1, &mut in_ring)?;
    if source == Source::Ring {
        return Ok(match in_ring.into_iter().next() {
            Some(Delivery::Batch { batch, .. }) => Some(batch),
            Some(Delivery::Gap(_)) | None => None,
        });
    }
    let mut reader = Reader::new(Arc::clone(log));
    let read = context.disk_reads.read(&mut reader, offset, 1).await;
    Ok(match read.map_err(unreadable)? {
        Read::Batches(batches) => batches.into_iter().next(),
        Read::Gap(_) => None,
    })
}
