//! Reads a shard for one request: its offsets, a cursor, and searches for records.

use std::{ops::Range, sync::Arc};

use felix_core::{Delivery, Isolation, Shard};
use felix_log::OFFSET_JUMP;
use felix_wire::{Batch, ErrorCode, Gap, Nanos, Offset, ShardId, SlowPolicy, Start, Subscribe};
use tokio::sync::futures::Notified;

use crate::{
    auth::session::Session,
    base::{metrics::log::skipped_in, request_error::RequestError},
    context::BrokerContext,
    service::local_shard::LocalShard,
    shards::{
        shard::{ControlStateError, Ended, ShardHandle},
        streams::Stream,
    },
    subscriptions::cursor::{Cursor, ReadCredit, reason_of_skip},
};

/// The search for a record reads this much at a time.
pub(super) const SEARCH_CREDIT: ReadCredit = ReadCredit {
    ring: 1,
    log: 16 << 10,
};

/// Reads a shard that this broker leads. Unlike a subscription, it has no position, and the shard does not know of it.
pub struct ShardReader {
    pub(super) stream: Arc<Stream>,
    pub(super) id: ShardId,
    pub(super) shard: Arc<ShardHandle>,
}

impl ShardReader {
    /// `shard` is that of `stream` with this `id`.
    pub fn new(stream: Arc<Stream>, id: ShardId, LocalShard(shard): LocalShard) -> Self {
        Self { stream, id, shard }
    }

    /// One for each shard of the stream that this broker leads.
    pub fn all_of(stream: &Arc<Stream>) -> impl Iterator<Item = Self> {
        stream.shards().into_iter().map(|(number, shard)| Self {
            stream: Arc::clone(stream),
            id: ShardId(number as u32),
            shard,
        })
    }

    /// The stream of its shard.
    pub const fn stream(&self) -> &Arc<Stream> {
        &self.stream
    }

    /// The number of its shard.
    pub const fn id(&self) -> ShardId {
        self.id
    }

    /// Its shard, for other uses in the same term.
    pub fn shard(&self) -> LocalShard {
        LocalShard(Arc::clone(&self.shard))
    }

    /// Whether both have the same handle on their shard, and so the same term.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shard, &other.shard)
    }

    /// Fails if the shard has a log that is not open or has failed.
    pub fn check_log(&self) -> Result<(), ControlStateError> {
        if self.is_in_memory() {
            return Ok(());
        }
        self.shard.check_log()
    }

    /// Waits until a shard that a growth has added takes records.
    pub async fn until_writable(&self) {
        self.stream.growths().until_writable(self.id).await;
    }

    /// When the term began on this broker. A memory shard has one term in each incarnation.
    pub fn opened_at(&self) -> Nanos {
        self.shard.opened_at
    }

    /// Completes when there is more to read, and when the shard has ended. Call it before the read.
    pub fn changed(&self) -> Notified<'_> {
        self.shard.readers().notified()
    }

    /// The first offset that the shard keeps.
    pub fn first_offset(&self) -> Offset {
        self.shard.status().offsets.start
    }

    /// The offset after the last batch that readers can get.
    pub fn tail(&self) -> Result<Offset, Ended> {
        self.shard.tail()
    }

    /// See [`felix_core::Shard::last_boundary`].
    pub fn last_boundary(&self) -> Result<Offset, Ended> {
        self.shard.try_read_core(Shard::last_boundary)
    }

    /// Whether the shard has ever had a transaction.
    pub fn has_had_transactions(&self) -> bool {
        self.shard.read_core(Shard::last_marker_end) > Offset::ZERO
    }

    /// How many of these offsets lie in offset jumps.
    pub fn skipped_in(&self, offsets: Range<Offset>) -> u64 {
        self.shard.jumps().skipped_in(offsets)
    }

    /// The parts of these offsets that count for a lag: those before offset jumps, and the last one.
    pub fn split_at_jumps(&self, offsets: Range<Offset>) -> (Vec<Range<Offset>>, Range<Offset>) {
        self.shard.jumps_for_lags().split(offsets)
    }

    /// Counts records that a client on this lane has got. Their latency counts from the append time `oldest`.
    pub fn count_delivered(
        &self,
        context: &BrokerContext,
        lane: u8,
        records: u64,
        bytes: u64,
        oldest: Option<Nanos>,
    ) {
        context.count_delivered(&self.stream.counters().of_lane(lane), records, bytes, oldest);
    }

    /// Counts the records of a gap as lost by a consumer, unless they were dropped.
    pub fn count_gap(&self, context: &BrokerContext, consumer: &Session, gap: Gap) {
        if let Some(reason) = reason_of_skip(gap) {
            context.metrics.observe_gap(gap);
            consumer.record_loss(self.stream.name(), None, reason, skipped_in(gap));
        }
    }

    /// Whether the shard has no log.
    pub fn is_in_memory(&self) -> bool {
        self.shard.disk_log().is_none()
    }

    /// From the first offset at which a consumer misses no record, to the end of the records. Some clients take every offset before
    /// that range for lost, so it includes the control batches that retention has removed last. Those after the last record do not
    /// count, because they would look like a lag.
    pub fn offsets(&self) -> Result<Range<Offset>, RequestError> {
        let start = self
            .shard
            .start_of_control_before(self.shard.status().offsets.start);
        let end = self.shard.read_core(Shard::records_end);
        self.shard.check_served()?;
        Ok(start.min(end)..end)
    }

    /// The end of those of its `offsets` that no open transaction precedes.
    pub fn stable_end(&self, offsets: &Range<Offset>) -> Offset {
        self.shard
            .read_core(Shard::committed_end)
            .clamp(offsets.start, offsets.end)
    }

    /// The end of `offsets`, but before an offset jump that no record follows yet. It may read the log.
    pub async fn end_of_records(
        &self,
        context: &BrokerContext,
        offsets: Range<Offset>,
    ) -> Result<Offset, RequestError> {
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
    ) -> Result<Offset, RequestError> {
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
    ) -> Result<Option<Range<Offset>>, RequestError> {
        let (mut cursor, mut position) = self.cursor(context, Start::Offset(offsets.start), None).await?;
        while position < offsets.end {
            let mut deliveries = Vec::new();
            let _source = cursor.poll(SEARCH_CREDIT, &mut deliveries).await?;
            if deliveries.is_empty() {
                return Err(awaits_repair());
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

    /// A cursor for one request, and its first offset. It never makes publishers wait. What it drops is lost by the `consumer`; a
    /// search has none. Its other gaps need [`Self::count_gap`], because it cannot know what its consumer has read before. It also reads
    /// open and aborted transactions.
    pub async fn cursor<'a>(
        &'a self,
        context: &'a BrokerContext,
        start: Start,
        consumer: Option<&Arc<Session>>,
    ) -> Result<(Cursor<'a>, Offset), RequestError> {
        let request = Subscribe {
            policy: self.is_in_memory().then_some(SlowPolicy::DropOld),
            window: u64::MAX,
            ..Subscribe::new(self.stream.name().clone(), self.id, start)
        };
        let (mut cursor, started) = Cursor::open(context, &self.stream, &self.shard, &request, None).await?;
        if let Some(session) = consumer {
            cursor.drop_for(session, self.stream.name());
        }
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
pub fn records_from(batch: &Batch, from: Offset) -> Option<Range<Offset>> {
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
