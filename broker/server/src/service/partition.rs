//! A shard that this broker leads, with the offsets that Kafka's clients see of it.

use std::{ops::Range, sync::Arc};

use felix_core::{Delivery, Isolation};
use felix_kafka::{NANOS_PER_MILLI, Refusal, is_of_former_incarnation, memory_base};
use felix_log::OFFSET_JUMP;
use felix_wire::{Batch, ErrorCode, Incarnation, Offset, ShardId, SlowPolicy, Start, Subscribe};

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    service::local_shard::LocalShard,
    shards::{shard::ShardHandle, streams::Stream},
    subscriptions::cursor::{Cursor, ReadCredit},
};

/// The search for a record reads this much at a time.
pub(super) const SEARCH_CREDIT: ReadCredit = ReadCredit {
    ring: 1,
    log: 16 << 10,
};

pub(crate) struct Partition {
    pub(crate) stream: Arc<Stream>,
    pub(crate) id: ShardId,
    pub(crate) shard: Arc<ShardHandle>,
}

impl Partition {
    pub(crate) fn local_shard(&self) -> LocalShard {
        LocalShard(Arc::clone(&self.shard))
    }

    /// Identifies the partition. A former stream with the same name has another key.
    pub(crate) fn key(&self) -> (Incarnation, ShardId) {
        (self.stream.incarnation(), self.id)
    }

    /// The difference between the offsets that Kafka's clients see and Felix's own.
    pub(crate) fn base(&self) -> i64 {
        if !self.is_in_memory() {
            return 0;
        }
        memory_base(self.shard.opened_at.0 / NANOS_PER_MILLI)
    }

    /// Whether a consumer at this offset below the base has read a former incarnation, and may have missed its last records.
    pub(crate) fn had_former_offset(&self, context: &BrokerContext, offset: i64) -> bool {
        let catalogue = context.catalogue.current();
        let entry = catalogue.streams().get(self.stream.name().as_str());
        let created_at_ms = entry.map_or(0, |entry| entry.created_at_ms);
        let uptime_ms = context.clock.uptime().as_millis() as u64;
        let started_at_ms = (context.clock.now().0 / NANOS_PER_MILLI).saturating_sub(uptime_ms);
        // A restart without peers changes the incarnation of the whole stream, and any other loss that of the shard.
        let is_first = created_at_ms >= started_at_ms && self.shard.incarnation == self.stream.incarnation();
        let first_base = (!is_first).then(|| memory_base(created_at_ms));
        is_of_former_incarnation(offset, self.base(), first_base)
    }

    pub(crate) fn is_in_memory(&self) -> bool {
        self.shard.disk_log().is_none()
    }

    pub(crate) fn to_kafka(&self, offset: Offset) -> i64 {
        self.base().saturating_add_unsigned(offset.0)
    }

    /// `None` for an offset below the base.
    pub(crate) fn to_felix(&self, offset: i64) -> Option<Offset> {
        offset.checked_sub(self.base())?.try_into().ok().map(Offset)
    }

    /// From the first offset at which a consumer misses no record, to the end of the records. Some clients take every offset before
    /// that range for lost, so it includes the control batches that retention has removed last. Those after the last record do not
    /// count, because they would look like a lag.
    pub(crate) fn offsets(&self) -> Result<Range<Offset>, RequestError> {
        let start = self
            .shard
            .start_of_control_before(self.shard.status().offsets.start);
        let end = self.shard.records_end();
        self.shard.check_served()?;
        Ok(start.min(end)..end)
    }

    /// The end of those of its `offsets` that no open transaction precedes.
    pub(crate) fn stable_end(&self, offsets: &Range<Offset>) -> Offset {
        self.shard.committed_end().clamp(offsets.start, offsets.end)
    }

    /// The end of `offsets`, but before an offset jump that no record follows yet. It may read the log.
    pub(crate) async fn end_of_records(
        &self,
        context: &BrokerContext,
        offsets: Range<Offset>,
    ) -> Result<Offset, Refusal> {
        if offsets.start.distance_to(offsets.end) < OFFSET_JUMP {
            return Ok(offsets.end);
        }
        self.search_end_of_records(context, offsets, u64::MAX).await
    }

    /// The end of the last record among `offsets`, or their start if they have none. The search goes back from their end in steps that
    /// begin with `step` offsets and double, until it is a bisection.
    pub(super) async fn search_end_of_records(
        &self,
        context: &BrokerContext,
        mut offsets: Range<Offset>,
        mut step: u64,
    ) -> Result<Offset, Refusal> {
        // Mostly the last offset has a record, so that is tried first.
        let mut tried = Offset(offsets.end.0.saturating_sub(1));
        while !offsets.is_empty() {
            match self.next_records(context, tried..offsets.end).await? {
                Some(found) => offsets.start = found.end,
                None => offsets.end = tried,
            }
            let middle = offsets.start.plus(offsets.start.distance_to(offsets.end) / 2);
            tried = middle.max(Offset(offsets.end.0.saturating_sub(step)));
            step = step.saturating_mul(2);
        }
        Ok(offsets.end)
    }

    /// The [`records_from`] the start of `offsets` in the first batch that has records among them.
    pub(super) async fn next_records(
        &self,
        context: &BrokerContext,
        offsets: Range<Offset>,
    ) -> Result<Option<Range<Offset>>, Refusal> {
        let (mut cursor, mut position) = self.cursor(context, Start::Offset(offsets.start)).await?;
        while position < offsets.end {
            let mut deliveries = Vec::new();
            let _source = cursor.poll(SEARCH_CREDIT, &mut deliveries).await?;
            if deliveries.is_empty() {
                return Err(awaits_repair().into());
            }
            let Some(end) = deliveries.last().and_then(Delivery::end) else {
                break;
            };
            position = end;
            for delivery in deliveries {
                if let Delivery::Batch { from, batch, .. } = delivery
                    && let Some(found) = records_from(&batch, from)
                {
                    return Ok((found.start < offsets.end).then_some(found));
                }
            }
        }
        Ok(None)
    }

    /// A cursor for one request, and its first offset. It never makes publishers wait. It counts no gaps, because it also serves
    /// searches, and cannot know what its consumer has read before. It also reads open and aborted transactions.
    pub(crate) async fn cursor<'a>(
        &'a self,
        context: &'a BrokerContext,
        start: Start,
    ) -> Result<(Cursor<'a>, Offset), RequestError> {
        let request = Subscribe {
            policy: self.is_in_memory().then_some(SlowPolicy::DropOld),
            window: u64::MAX,
            ..Subscribe::new(self.stream.name().clone(), self.id, start)
        };
        let (mut cursor, started) = Cursor::open(context, &self.stream, &self.shard, &request, None).await?;
        if let Some(cursor) = cursor.in_log() {
            cursor.stop_counting();
            cursor.set_isolation(Isolation::Uncommitted);
            // Kafka's consumers name no incarnation. So a consumer counts as older than a restore only if its offset lies inside the
            // restore's jump.
            cursor.set_older_than_restore(|| self.shard.jumps().is_inside(started.from));
        }
        Ok((cursor, started.from))
    }
}

/// From the first record of `batch` at `from` or later to the end of its last one. `None` if it has none for consumers there. A batch
/// of a compacted stream may take more offsets than that.
pub(crate) fn records_from(batch: &Batch, from: Offset) -> Option<Range<Offset>> {
    if batch.is_control() {
        return None;
    } else if batch.header().dense {
        return Some(from.max(batch.base_offset())..batch.next_offset());
    }
    let offsets = batch
        .try_records()
        .expect("a sparse batch is plain")
        .flatten()
        .map(|record| record.offset(batch.base_offset()));
    let mut offsets = offsets.filter(|offset| *offset >= from);
    let first = offsets.next()?;
    Some(first..offsets.last().unwrap_or(first).plus(1))
}

/// The error of a search whose cursor has returned nothing before the end of the shard.
pub(super) fn awaits_repair() -> RequestError {
    RequestError::new(
        ErrorCode::Overloaded,
        "the shard's log waits for its repair; try again",
    )
}

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        Self::new(error.refusal.code.into(), error.message)
    }
}
