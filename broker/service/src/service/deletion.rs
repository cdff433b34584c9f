//! Deletes the first records of a shard that this broker leads, for Kafka's DeleteRecords and for the admin API.

use std::{ops::Range, sync::Arc};

use felix_admin::FirstOffset;
use felix_core::{AttachError, Deleted, Delivery, Isolation, SnapshotCursor};
use felix_wire::{ErrorCode, GapReason, Nanos, Offset, ShardId, Start, StreamClass};

use super::reader::{SEARCH_CREDIT, ShardReader, awaits_repair};
use crate::{
    auth::audit,
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::DeleteBefore,
    shards::{
        lookup::{confirmed, find_shard},
        shard::{ControlStateError, ShardHandle},
        streams::Stream,
    },
    subscriptions::log_cursor::LogCursor,
};

/// Says why the records of this stream cannot be deleted.
pub fn check(stream: &Stream) -> Result<(), &'static str> {
    if stream.name().is_internal() {
        return Err("the brokers keep this stream for themselves; to free its space, delete Kafka's groups");
    }
    if stream.class() == StreamClass::Memory {
        return Err(
            "a memory stream keeps only its newest records, and has no disk to free; lower its ringBytes, or delete the stream",
        );
    }
    if stream.spec().compaction.is_some() {
        return Err(
            "a compacted stream keeps the latest record of each key; publish a deletion for each key, or delete the stream",
        );
    }
    Ok(())
}

/// Refuses an offset that lies after `end`.
pub async fn check_within(reader: &ShardReader, offset: Offset, end: Offset) -> Result<(), RequestError> {
    if offset <= end {
        return Ok(());
    }
    let mut refused = RequestError::from(AttachError::StartBeyondEnd { end });
    refused.message = format!("the shard ends at offset {end}; give that offset or a lower one");
    confirmed(&reader.shard, Err(refused)).await
}

/// Serves a request of the admin API.
pub(super) async fn delete_for_admin(
    context: &BrokerContext,
    stream: Arc<Stream>,
    id: ShardId,
    before: DeleteBefore,
) -> Result<FirstOffset, RequestError> {
    // The stream may have been created again since the broker with the request has checked it.
    check(&stream).map_err(|message| RequestError::new(ErrorCode::StreamEnded, message))?;
    let shard = find_shard(&stream, id)?;
    let recovered = shard.recovered().await;
    recovered.map_err(|reason| RequestError::new(ErrorCode::LogFailed, reason))?;
    let reader = ShardReader { stream, id, shard };
    let shard = &reader.shard;
    let below = match before {
        DeleteBefore::Offset(offset) => {
            check_within(&reader, Offset(offset), shard.tail()?).await?;
            Offset(offset)
        }
        DeleteBefore::Time(time) => reader.cursor(context, Start::Time(Nanos(time)), None).await?.1,
        DeleteBefore::End => shard.tail()?,
    };
    let former = shard.status().offsets.start;
    delete(context, &reader, below, None, "admin API").await?;
    let first = shard.status().offsets.start;
    shard.check_served()?;
    Ok(FirstOffset {
        shard: id.0,
        former_first_offset: former.0,
        first_offset: first.0,
    })
}

/// Deletes the records below an offset in a stream that [`check`] has accepted. Returns once that is as durable as an acknowledged
/// record. If there are no such records, it writes nothing. The audit log names `who` owns the client's token, and its `agent`.
pub async fn delete(
    context: &BrokerContext,
    reader: &ShardReader,
    below: Offset,
    who: Option<&str>,
    agent: &str,
) -> Result<(), RequestError> {
    let shard = &reader.shard;
    shard.check_log()?;
    let Range { mut start, end } = reader.offsets()?;
    // Other replicas may still have records that retention has removed from this one.
    if reader.stream.class() == StreamClass::Quorum {
        start = shard.deleted().below;
    }
    let Some(deleted) = last_record(context, shard, start..below.min(end)).await? else {
        return Ok(());
    };
    shard.delete_records(deleted, context.clock.now()).await?;
    audit::log_deletion(who, agent, reader.stream.name(), reader.id, deleted.below);
    Ok(())
}

/// The deletion that ends with the last record among `offsets`. It leaves out the control batches and the offset jumps after that
/// record, because a reader that waits before them has missed nothing.
async fn last_record(
    context: &BrokerContext,
    shard: &ShardHandle,
    offsets: Range<Offset>,
) -> Result<Option<Deleted>, RequestError> {
    let (mut parts, last) = shard.jumps().split(offsets);
    parts.push(last);
    while let Some(part) = parts.pop() {
        if let Some(deleted) = last_record_between_jumps(context, shard, part).await? {
            return Ok(Some(deleted));
        }
    }
    Ok(None)
}

async fn last_record_between_jumps(
    context: &BrokerContext,
    shard: &ShardHandle,
    mut offsets: Range<Offset>,
) -> Result<Option<Deleted>, RequestError> {
    let mut last = None;
    // A bisection. Mostly the last offset has a record, so that is tried first.
    let mut tried = Offset(offsets.end.0.saturating_sub(1));
    while !offsets.is_empty() {
        match first_records(context, shard, tried..offsets.end).await? {
            Some(found) => {
                offsets.start = found.below;
                last = Some(found);
            }
            None => offsets.end = tried,
        }
        tried = offsets.start.plus(offsets.start.distance_to(offsets.end) / 2);
    }
    Ok(last)
}

/// The deletion that ends with the first batch of records among `offsets`. Records that are lost count too.
async fn first_records(
    context: &BrokerContext,
    shard: &ShardHandle,
    offsets: Range<Offset>,
) -> Result<Option<Deleted>, RequestError> {
    let log = shard.disk_log().ok_or(ControlStateError::NotDurable)?;
    let mut cursor = LogCursor::internal(context, shard, log, SnapshotCursor::default(), offsets.start);
    cursor.set_isolation(Isolation::Uncommitted);
    while cursor.next() < offsets.end {
        let mut from = cursor.next();
        let mut deliveries = Vec::new();
        let _source = cursor.poll(SEARCH_CREDIT, &mut deliveries).await?;
        if deliveries.is_empty() {
            return Err(awaits_repair());
        }
        for delivery in deliveries {
            let to = delivery.end().unwrap_or(offsets.end);
            let (end, last_time) = match delivery {
                _ if from >= offsets.end => break,
                Delivery::Batch { batch, .. } if batch.is_control() => {
                    from = to;
                    continue;
                }
                Delivery::Batch { batch, .. } => (to, batch.append_time()),
                // Nobody knows the times of records that are gone.
                Delivery::Gap(gap) if gap.reason == GapReason::NotKept => {
                    (shard.start_of_control_before(to), Nanos(u64::MAX))
                }
                Delivery::Gap(_) => (to, Nanos(u64::MAX)),
            };
            let below = end.clamp(from.plus(1), offsets.end);
            return Ok(Some(Deleted { below, last_time }));
        }
        tokio::task::consume_budget().await;
    }
    Ok(None)
}
