//! Finds the first record of a shard whose own timestamp is at or after a time, as Kafka does. Felix's start by time uses the times of
//! the appends instead.

use std::ops::Range;

use felix_core::Delivery;
use felix_kafka_protocol::NANOS_PER_MILLI;
use felix_wire::{Nanos, Offset, Start};

use super::reader::{ShardReader, awaits_repair};
use crate::{
    base::request_error::RequestError, context::BrokerContext, shards::unpacker::may_wait,
    subscriptions::cursor::ReadCredit,
};

/// A search reads this much, and then lets other tasks run.
const CREDIT: ReadCredit = ReadCredit {
    ring: 256 << 10,
    log: 256 << 10,
};

/// A search reads a log up to this size from its beginning, so it is exact there for any timestamps.
const SMALL_LOG_BYTES: u64 = 8 << 20;
/// In a larger log, a search assumes that no timestamp is further ahead of its append. Kafka 4 refuses such records by default.
const MAX_NANOS_AHEAD: u64 = 3600 * 1_000_000_000;

/// Whether a search in a large log may skip a record with this timestamp that is appended now.
pub const fn is_too_far_ahead(timestamp: Nanos, now: Nanos) -> bool {
    timestamp.0.saturating_sub(now.0) > MAX_NANOS_AHEAD
}

/// The offset and the timestamp of that record. The shard's index keeps what the search has read, also if the future is dropped. So a
/// search that has timed out in a large log goes on from there when it is repeated.
pub async fn find(
    context: &BrokerContext,
    reader: &ShardReader,
    wanted: Nanos,
) -> Result<Option<(Offset, Nanos)>, RequestError> {
    let offsets = begin(context, reader, wanted).await?;
    scan(context, reader, offsets, wanted).await
}

/// The first record whose timestamp is the highest in whole milliseconds. `end` is the offset after the last record.
pub async fn find_highest(
    context: &BrokerContext,
    reader: &ShardReader,
    end: Offset,
) -> Result<Option<(Offset, Nanos)>, RequestError> {
    let millis = |found: Option<(Offset, Nanos)>| found.map(|(_, timestamp)| timestamp.0 / NANOS_PER_MILLI);
    let nanos = |millis: u64| Nanos(millis * NANOS_PER_MILLI);
    let last = Offset(end.0.saturating_sub(1)).max(reader.offsets()?.start);
    let mut lowest = millis(scan(context, reader, last..end, Nanos(0)).await?).unwrap_or(0);
    let start = begin(context, reader, nanos(lowest)).await?.start.min(last);
    // A bisection over the time. The first step fills the index, so later ones read little, and mostly nothing.
    let mut highest = u64::MAX / NANOS_PER_MILLI;
    while lowest < highest {
        let tried = lowest + (highest - lowest).div_ceil(2);
        match millis(scan(context, reader, start..end, nanos(tried)).await?) {
            Some(found) => lowest = found,
            None => highest = tried - 1,
        }
    }
    scan(context, reader, start..end, nanos(lowest)).await
}

/// The offsets that can have the timestamp `wanted` or a later one. The index is made ready for them.
async fn begin(
    context: &BrokerContext,
    reader: &ShardReader,
    wanted: Nanos,
) -> Result<Range<Offset>, RequestError> {
    let shard = &reader.shard;
    let offsets = reader.offsets()?;
    let mut start = offsets.start;
    if shard
        .disk_log()
        .is_some_and(|log| log.status().bytes > SMALL_LOG_BYTES)
    {
        let appended = Nanos(wanted.0.saturating_sub(MAX_NANOS_AHEAD));
        start = start.max(reader.cursor(context, Start::Time(appended), None).await?.1);
    }
    shard.with_timestamps(|index| index.begin(offsets.start, start));
    Ok(start..offsets.end)
}

async fn scan(
    context: &BrokerContext,
    reader: &ShardReader,
    offsets: Range<Offset>,
    wanted: Nanos,
) -> Result<Option<(Offset, Nanos)>, RequestError> {
    let shard = &reader.shard;
    let candidate_from = |from| shard.with_timestamps(|index| index.first_candidate(from, wanted));
    let mut next = candidate_from(offsets.start);
    while next < offsets.end {
        let (mut cursor, mut position) = reader.cursor(context, Start::Offset(next), None).await?;
        while position == next && next < offsets.end {
            let mut deliveries = Vec::new();
            let _source = cursor.poll(CREDIT, &mut deliveries).await?;
            if deliveries.is_empty() {
                return Err(awaits_repair());
            }
            for delivery in deliveries {
                let end = delivery.end().unwrap_or(position);
                let (highest, bytes) = highest_and_bytes(&delivery);
                shard.with_timestamps(|index| index.add(position..end, highest, bytes));
                if highest >= wanted
                    && let Some(found) = first_match(context, &delivery, wanted).await?
                {
                    return Ok(Some(found));
                }
                position = end;
            }
            tokio::task::yield_now().await;
            next = candidate_from(position);
        }
    }
    Ok(None)
}

/// An upper limit of the timestamps in a delivery, and its size. Nobody has asked for records that are gone, so a gap is passed over.
fn highest_and_bytes(delivery: &Delivery) -> (Nanos, u64) {
    match delivery {
        Delivery::Batch { batch, .. } if batch.is_control() => (Nanos(0), batch.len() as u64),
        Delivery::Batch { batch, .. } => (batch.header().max_timestamp, batch.len() as u64),
        Delivery::Gap(_) => (Nanos(0), 0),
    }
}

async fn first_match(
    context: &BrokerContext,
    delivery: &Delivery,
    wanted: Nanos,
) -> Result<Option<(Offset, Nanos)>, RequestError> {
    match delivery {
        Delivery::Batch { from, to, batch } if !batch.is_control() => {
            // Otherwise any number of searches could queue for the unpacker, each with a batch that it has read.
            let _reserved = if may_wait(batch) {
                Some(context.disk_reads.reserve(batch.plain_len() as u64).await)
            } else {
                None
            };
            let plain = context.unpacker.unpack(batch).await?;
            let records = plain.records().flatten();
            let mut found = records.map(|record| (record.offset(batch.base_offset()), record.timestamp));
            Ok(found.find(|(offset, timestamp)| (*from..*to).contains(offset) && *timestamp >= wanted))
        }
        Delivery::Batch { .. } | Delivery::Gap(_) => Ok(None),
    }
}
