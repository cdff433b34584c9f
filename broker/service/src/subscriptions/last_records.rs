//! Turns a request for the last records of a shard into one that starts at an offset. It does the reads of a [`BackwardSearch`].

use std::ops::Range;

use felix_core::{BackwardSearch, Delivery, SearchStep, Shard, SnapshotCursor, Source, empty_delivery};
use felix_log::{Conversion, Unpacks};
use felix_wire::{Batch, ErrorCode, Incarnation, Offset, Start, Subscribe};

use super::{cursor::ReadCredit, log_cursor::LogCursor};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{shard::ShardHandle, unpacker::may_wait},
};

/// A search reads this much, and then lets other tasks run.
const CREDIT: ReadCredit = ReadCredit {
    ring: 256 << 10,
    log: 256 << 10,
};

/// A search gives up after this many plain bytes of batches without a matching record. Otherwise a mistyped key would make it read
/// the whole log. The other batches do not count, because the subscriber has asked for them.
const MAX_SKIPPED_BYTES: u64 = 256 << 20;

/// Sets the start of `request` to the first of its last records before the stable offset. Returns the offset from which it has counted.
pub(crate) async fn set_start(
    context: &BrokerContext,
    shard: &ShardHandle,
    request: &mut Subscribe,
) -> Result<Offset, RequestError> {
    let mut reader = SearchReader::new(context, shard, request, request.last_records)?;
    let first_horizon = reader.first_horizon;
    let end = shard.stable_offset()?;
    let offsets = shard.status().offsets.start..shard.read_core(Shard::committed_end).min(end);
    request.start = reader.find(offsets).await?;
    request.first_horizon = first_horizon;
    // An offset without an incarnation would count as older than a restore, and get a gap for it.
    if request.incarnation == Incarnation(0) {
        request.incarnation = shard.incarnation;
    }
    Ok(end)
}

/// A second search, for a subscription that stops at an end beyond the stable offset. Which records are the last ones before that end is
/// known only when the transactions there have ended.
pub(crate) struct DeferredSearch {
    request: Box<Subscribe>,
    end: Offset,
}

impl DeferredSearch {
    /// `uncounted` reaches from where [`set_start`] has counted, if it was called, to the end of the shard.
    pub(crate) fn of(request: Box<Subscribe>, shard: &ShardHandle, uncounted: Range<Offset>) -> Option<Self> {
        let end = request.cutoff.min(uncounted.end);
        let is_needed = request.last_below_cutoff > 0
            && request.incarnation == shard.incarnation
            && uncounted.start < end
            && shard.read_core(Shard::last_marker_end) > Offset::ZERO;
        is_needed.then_some(Self { request, end })
    }

    /// Lets the cursor leave out what precedes the last records. Returns false if a transaction is still in the way.
    pub(crate) async fn try_apply(
        &self,
        context: &BrokerContext,
        shard: &ShardHandle,
        cursor: &mut LogCursor<'_>,
    ) -> Result<bool, RequestError> {
        shard.check_served()?;
        if shard.stable_offset()? < self.end {
            cursor.has_met_transaction = true;
            return Ok(false);
        }
        let mut reader = SearchReader::new(context, shard, &self.request, self.request.last_below_cutoff)?;
        if let Start::Offset(first) = reader.find(cursor.next().min(self.end)..self.end).await? {
            cursor.leave_out_below(first);
        }
        Ok(true)
    }
}

struct SearchReader<'a> {
    context: &'a BrokerContext,
    shard: &'a ShardHandle,
    request: &'a Subscribe,
    wanted: u64,
    first_horizon: Offset,
    skipped_bytes: u64,
}

impl<'a> SearchReader<'a> {
    fn new(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        request: &'a Subscribe,
        wanted: u64,
    ) -> Result<Self, RequestError> {
        // Search and subscription both prefer the snapshot to the full history, as a reader from the earliest record does.
        let first_horizon = shard
            .snapshot()?
            .map_or(Offset::ZERO, |snapshot| snapshot.horizon());
        Ok(Self {
            context,
            shard,
            request,
            wanted,
            first_horizon,
            skipped_bytes: 0,
        })
    }

    async fn find(&mut self, offsets: Range<Offset>) -> Result<Start, RequestError> {
        let wanted = self.wanted;
        if offsets.start.distance_to(offsets.end) < wanted {
            return Ok(Start::Earliest);
        }
        let mut search = BackwardSearch::new(offsets, wanted);
        loop {
            let offsets = match search.step() {
                SearchStep::Read(offsets) => offsets,
                SearchStep::Found(offset) => return Ok(Start::Offset(offset)),
                SearchStep::TooFew => return Ok(Start::Earliest),
            };
            if self.skipped_bytes > MAX_SKIPPED_BYTES {
                return Err(self.too_long(wanted - search.missing()));
            }
            let deliveries = self.read(offsets.start).await?;
            let Some(read_to) = deliveries.last().and_then(Delivery::end) else {
                let message = "the shard's log waits for its repair; try again";
                return Err(RequestError::new(ErrorCode::Overloaded, message));
            };
            let mut records = Vec::new();
            for delivery in deliveries {
                if let Delivery::Batch { from, to, batch } = delivery
                    && from < offsets.end
                {
                    let matching = self.matching(&batch, from..to.min(offsets.end)).await?;
                    // A batch that is read in several pieces counts only once.
                    if matching.is_empty() && to <= offsets.end {
                        self.skipped_bytes += batch.plain_len() as u64;
                    }
                    records.extend(matching);
                }
            }
            search.add(offsets.start..read_to.min(offsets.end), &records);
            tokio::task::yield_now().await;
        }
    }

    async fn read(&self, from: Offset) -> Result<Vec<Delivery>, RequestError> {
        let mut deliveries = Vec::new();
        if let Some(log) = self.shard.disk_log() {
            // The search takes dozens of steps through a jump, and each read there would cost a seek.
            if let Some(jump) = log.jumps().iter().find(|jump| jump.contains(&from)) {
                return Ok(vec![empty_delivery(from..jump.end)]);
            }
            let snapshots = SnapshotCursor::resume(self.first_horizon);
            let mut cursor = LogCursor::internal(self.context, self.shard, log, snapshots, from);
            cursor.set_conversion(Conversion {
                unpacks: Unpacks::All,
                ..Conversion::default()
            });
            let _source = cursor.poll(CREDIT, &mut deliveries).await?;
        } else if self.shard.read(from, CREDIT.ring, &mut deliveries)? == Source::Log {
            // The ring has evicted these records during the search.
            let first = self.shard.status().offsets.start;
            deliveries.push(empty_delivery(from..first.max(from.plus(1))));
        }
        Ok(deliveries)
    }

    /// Those of these offsets at which `batch` has a record for the subscriber.
    async fn matching(
        &self,
        batch: &Batch,
        offsets: Range<Offset>,
    ) -> Result<Vec<Range<Offset>>, RequestError> {
        let filter = self.request.filter.as_ref();
        if batch.is_control() {
            return Ok(Vec::new());
        }
        if filter.is_none() && batch.header().dense {
            return Ok(vec![offsets]);
        }
        // Otherwise any number of searches could queue for the unpacker, each with a batch that it has read.
        let _reserved = if may_wait(batch) {
            Some(self.context.disk_reads.reserve(batch.plain_len() as u64).await)
        } else {
            None
        };
        let plain = self.context.unpacker.unpack(batch).await?;
        let mut matching = Vec::new();
        for record in plain.records().flatten() {
            let offset = record.offset(batch.base_offset());
            if offsets.contains(&offset) && filter.is_none_or(|filter| filter.matches(record.key)) {
                matching.push(offset..offset.plus(1));
            }
        }
        Ok(matching)
    }

    fn too_long(&self, found: u64) -> RequestError {
        let message = format!(
            "a search through {} MiB of shard {} has found only {found} of the last {} records; check the keys, ask for fewer records, or start at a time or at the earliest record",
            MAX_SKIPPED_BYTES >> 20,
            self.request.shard,
            self.wanted,
        );
        RequestError::new(ErrorCode::SearchTooLong, message)
    }
}
