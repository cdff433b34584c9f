//! The state and the offsets of this broker's shards, as the admin API shows them.

use std::{io, ops::Range, sync::Arc};

use felix_admin::{OffsetRange, Shard, ShardList};
use felix_log::{Read, Reader, ShardState, is_offset_jump};
use felix_wire::{Nanos, Offset};

use crate::{
    context::BrokerContext,
    shards::{shard::ShardHandle, streams::Stream},
};

/// The records of a log up to this size are counted. A larger log is only read up to its first record, to see whether it has any.
const MAX_COUNTED_BYTES: u64 = 256 << 10;
/// A count makes at most this many reads of this size.
const MAX_COUNT_READS: usize = 32;
const COUNT_READ_BYTES: usize = 16 << 10;
/// The search for the oldest record makes at most this many reads of that size.
const MAX_TIME_READS: usize = 256;

/// The shards of this broker.
pub(crate) async fn local(broker: &BrokerContext, stream: &Stream) -> ShardList {
    let mut shards = Vec::new();
    for (number, shard) in stream.shards() {
        let deleted_below = shard.deleted().below;
        let mut status = shard.status();
        if status.state == ShardState::Open && shard.has_reached_max_bytes() {
            status.state = ShardState::Full;
            status.failure = Some(
                "it has reached the stream's maxBytes; raise that, delete records, or shorten the retention"
                    .to_owned(),
            );
        }
        let oldest = oldest_time(broker, &shard, status.offsets.clone())
            .await
            .and_then(|time| jiff::Timestamp::from_nanosecond(time.0.into()).ok());
        let records = count_records(broker, &shard, status.offsets.clone(), status.bytes).await;
        let published = shard.published_bytes();
        let has_ratio =
            published.plain > published.stored || (published.stored > 0 && stream.compression().is_some());
        shards.push(Shard {
            shard: number,
            state: status.state.name().to_owned(),
            placement: None,
            failure: status.failure.or(status.stall_reason),
            first_offset: status.offsets.start.0,
            next_offset: status.offsets.end.0,
            bytes: status.bytes,
            published_bytes: has_ratio.then_some(published),
            oldest_record: oldest.map(|time| time.to_string()),
            damaged: describe_ranges(&status.damaged),
            jumps: describe_ranges(shard.jumps().ranges()),
            records,
            deleted_below: (deleted_below > Offset::ZERO).then_some(deleted_below.0),
            stable_offset: shard.open_transactions().first().map(|open| open.begin.0),
            last_transaction_offset: shard
                .read_core(felix_core::Shard::last_marker_end)
                .0
                .checked_sub(1),
        });
    }
    ShardList { shards }
}

fn describe_ranges(ranges: &[Range<Offset>]) -> Vec<OffsetRange> {
    let describe = |range: &Range<Offset>| OffsetRange {
        from: range.start.0,
        to: range.end.0,
    };
    ranges.iter().map(describe).collect()
}

/// The append time of the oldest record. `None` if there is none, or if the disk fails: that is when the rest of the response is needed
/// most.
async fn oldest_time(broker: &BrokerContext, shard: &ShardHandle, offsets: Range<Offset>) -> Option<Nanos> {
    let Some(log) = shard.disk_log() else {
        return shard.oldest_time_in_ring();
    };
    let mut reader = Reader::new(Arc::clone(log));
    // The records that only the snapshot has are at least as old as any batch of the log.
    let is_in_snapshot = offsets.start < log.first_offset()
        && shard.snapshot().ok().flatten().is_some_and(|snapshot| {
            let first_part = snapshot.offsets_of_parts().next();
            first_part.is_some_and(|part| part.start < log.first_offset())
        });
    let found = broker.disk_reads.run_blocking(move || {
        if is_in_snapshot {
            reader.first_time_from(offsets.start)
        } else {
            first_record_time(&mut reader, offsets)
        }
    });
    found.await.ok()?
}

/// Passes the control batches before the first record. If they take too many reads, the last one that was read stands for it.
fn first_record_time(reader: &mut Reader, mut offsets: Range<Offset>) -> io::Result<Option<Nanos>> {
    let mut time = None;
    for _ in 0..MAX_TIME_READS {
        if offsets.is_empty() {
            return Ok(None);
        }
        match reader.read(offsets.start, COUNT_READ_BYTES)? {
            Read::Batches(batches) => {
                for batch in batches.iter().filter(|batch| batch.base_offset() < offsets.end) {
                    time = Some(batch.append_time());
                    if !batch.is_control() {
                        return Ok(time);
                    }
                    offsets.start = batch.next_offset();
                }
            }
            Read::Gap(gap) => offsets.start = gap.to.unwrap_or(offsets.end),
        }
    }
    Ok(time)
}

/// The number of records at these offsets of a log of `bytes`, if a few reads can tell. Elections, groups and named subscriptions take
/// offsets too.
async fn count_records(
    broker: &BrokerContext,
    shard: &ShardHandle,
    mut offsets: Range<Offset>,
    bytes: u64,
) -> Option<u64> {
    let log = shard.disk_log()?;
    // A compacted shard begins before its log, and has the records in between in its snapshot. Any other shard has none there.
    if offsets.is_empty() || (shard.is_compacted() && offsets.start < log.first_offset()) {
        return None;
    }
    offsets.start = offsets.start.max(log.first_offset());
    let mut reader = Reader::new(Arc::clone(log));
    let count = broker
        .disk_reads
        .run_blocking(move || count_in_log(&mut reader, offsets, bytes));
    // The count would include aborted records.
    let has_transactions = shard.read_core(felix_core::Shard::last_marker_end) > Offset::ZERO;
    count.await.ok()?.filter(|count| *count == 0 || !has_transactions)
}

fn count_in_log(reader: &mut Reader, offsets: Range<Offset>, bytes: u64) -> io::Result<Option<u64>> {
    let mut next = offsets.start;
    let mut records = 0;
    for _ in 0..MAX_COUNT_READS {
        match reader.read(next, COUNT_READ_BYTES)? {
            Read::Batches(batches) => {
                for batch in batches.iter().filter(|batch| batch.base_offset() < offsets.end) {
                    if !batch.is_control() {
                        // A deletion may end within a batch.
                        let deleted = batch.base_offset().distance_to(offsets.start);
                        records += u64::from(batch.record_count()).saturating_sub(deleted);
                    }
                    next = batch.next_offset();
                }
            }
            Read::Gap(gap) => match gap.to {
                Some(to) if is_offset_jump(gap.from, to) => next = to,
                Some(_) | None => return Ok(None),
            },
        }
        if next >= offsets.end {
            return Ok(Some(records));
        }
        if records > 0 && bytes > MAX_COUNTED_BYTES {
            break;
        }
    }
    Ok(None)
}
