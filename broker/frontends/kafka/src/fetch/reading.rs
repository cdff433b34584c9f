//! Reads one partition for a Fetch, and decides what its consumer learns of offsets without records.

use std::{ops::Range, sync::atomic::Ordering::Relaxed};

use felix_broker_service::{
    RequestError,
    access::Action,
    memory::{HeldByWrite, Permit},
    read::{ReadCredit, may_wait, records_from},
};
use felix_core::{Delivery, Isolation, Source, is_aborted};
use felix_kafka_protocol::{
    ErrorCode, OVERHEAD_PER_RECORD, Refusal, StoredPayload, append_batch, append_marker,
    messages::{
        fetch::{FetchPartition, Fetched},
        transactional::IsolationLevel,
    },
};
use felix_log::{Conversion, Unpacks, is_offset_jump};
use felix_wire::{Batch, Gap, GapReason, Lost, Nanos, Offset, PlainBatch, Start};
use tokio::sync::futures::Notified;

use super::{Key, order::Outcome};
use crate::{client::Client, partition::Partition, topics::settings::only_codec};

/// The range of bytes that one poll reads. The lower bound lets it pass control batches quickly. The upper bound keeps the log from reading
/// ahead, which no later request could use.
const POLLED_BYTES: Range<usize> = 16 << 10..1 << 20;

/// What a response can still take.
#[derive(Clone, Copy)]
pub(super) struct Room {
    pub(super) bytes: usize,
    /// It has no records yet, so it takes one batch of any size.
    pub(super) is_first: bool,
}

impl Room {
    /// With this, a read only looks up the partition's offsets, and never waits.
    pub(super) const NONE: Self = Self {
        bytes: 0,
        is_first: false,
    };
}

pub(super) struct Reading<'a> {
    client: &'a Client,
    asked: FetchPartition,
    takes_zstd: bool,
    isolation: Isolation,
    /// The topic's `compression.type`. A payload with another codec is unpacked.
    only_codec: Option<u8>,
    partition: Result<&'a Partition, ErrorCode>,
    /// The consumer's offset after the records that it gets.
    next: i64,
    /// The partition's first offset, and the end of the records that this consumer may read.
    offsets: Range<i64>,
    /// The offsets that wait for an open transaction, up to the partition's last record.
    unstable: Option<Range<i64>>,
    records: Vec<u8>,
    /// The offsets just before `next` had aborted records, so only a marker can move the consumer there.
    needs_marker: bool,
    record_count: u64,
    /// The consumer has once reached the end of the partition, and has not changed its position since.
    has_caught_up: bool,
    /// The append time of the first batch that the consumer gets after it has caught up.
    oldest: Option<Nanos>,
    /// There are more records than the response takes.
    is_full: bool,
    /// See [`Self::has_reserved`].
    reserved: Option<Permit>,
    _held: Option<HeldByWrite<'a>>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        client: &'a Client,
        asked: FetchPartition,
        takes_zstd: bool,
        level: IsolationLevel,
        partition: Result<&'a Partition, ErrorCode>,
    ) -> Self {
        let has_caught_up =
            partition.is_ok_and(|partition| client.caught_up.take(partition.key()) == Some(asked.offset));
        Self {
            client,
            asked,
            takes_zstd,
            isolation: match level {
                IsolationLevel::ReadUncommitted => Isolation::Uncommitted,
                IsolationLevel::ReadCommitted => Isolation::Committed,
            },
            only_codec: None,
            partition,
            next: asked.offset,
            offsets: -1..-1,
            unstable: None,
            records: Vec::new(),
            needs_marker: false,
            record_count: 0,
            has_caught_up,
            oldest: None,
            is_full: false,
            reserved: None,
            _held: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.records.len()
    }

    pub(super) fn key(&self) -> Option<Key> {
        self.partition.ok().map(Partition::key)
    }

    pub(super) fn outcome(&self) -> Outcome<Key> {
        Outcome {
            key: self.key(),
            is_left_out: self.is_full && !self.has_advanced() && self.partition.is_ok(),
            has_reserved: self.has_reserved(),
        }
    }

    const fn has_advanced(&self) -> bool {
        self.next != self.asked.offset
    }

    /// Whether the response should not wait for more.
    pub(super) const fn is_done(&self) -> bool {
        self.is_full || self.needs_marker || self.has_reserved() || self.partition.is_err()
    }

    /// Whether it has reserved memory to unpack a large batch. The request must then read nothing more, because reads wait for that
    /// same memory.
    pub(super) const fn has_reserved(&self) -> bool {
        self.reserved.is_some()
    }

    /// Completes when a read may have a new result.
    pub(super) fn changed(&self) -> Option<Notified<'a>> {
        Some(self.partition.ok()?.reader.changed())
    }

    /// Adds the records that there are now. If the future is dropped, those that were added stay.
    pub(super) async fn read(&mut self, room: Room) {
        let Ok(partition) = self.partition else { return };
        if let Err(refusal) = self.try_read(partition, room).await {
            self.partition = Err(refusal.code);
            self.records = Vec::new();
            self.needs_marker = false;
            self.offsets = -1..-1;
            self.unstable = None;
        }
    }

    async fn try_read(&mut self, partition: &Partition, room: Room) -> Result<(), Refusal> {
        let context = &self.client.broker;
        let offsets = self.look_up_offsets(partition)?;
        self.count_jump(partition, offsets.end);
        let Some(start) = self.start(partition, offsets.end)? else {
            self.end_here();
            return Ok(());
        };
        let own = usize::try_from(self.asked.max_bytes).unwrap_or(0);
        let limit = own.min(self.bytes() + room.bytes);
        if room.is_first {
            context.disk_reads().wait_for_capacity().await;
        } else if self.bytes() >= limit {
            self.is_full = true;
            return Ok(());
        }
        // The right may have been revoked while the request waited.
        self.client
            .stream(partition.reader.stream().name().as_str(), Action::Read)?;
        let consumer = Some(&self.client.session);
        let (mut cursor, mut position) = partition.reader.cursor(context, start, consumer).await?;
        let is_restarted = start == Start::Earliest && partition.had_former_offset(context, self.next);
        let mut gap = is_restarted.then_some(GapReason::FormerIncarnation);
        let mut deliveries = Vec::new();
        let mut least_credit = 1;
        self.only_codec = only_codec(self.client, partition.reader.stream());
        let unpacks = self.unpacks();
        while position < offsets.end {
            let left = limit.saturating_sub(self.bytes());
            let takes_any_size = room.is_first && self.records.is_empty();
            let conversion = Conversion {
                bytes_per_record: OVERHEAD_PER_RECORD,
                max_first_batch: (!takes_any_size).then_some(left),
                unpacks,
            };
            cursor.set_reading(self.isolation, conversion);
            let credit = ReadCredit {
                ring: left.clamp(POLLED_BYTES.start, POLLED_BYTES.end) as u64,
                log: left.clamp(least_credit, POLLED_BYTES.end) as u64,
            };
            least_credit = POLLED_BYTES.start;
            let source = cursor.poll(credit, &mut deliveries).await?;
            // The next batch does not fit, or waits for its repair.
            let Some(end) = deliveries.last().and_then(Delivery::end) else {
                self.is_full |= !takes_any_size;
                return Ok(());
            };
            position = end;
            let polled: usize = deliveries.iter().map(batch_bytes).sum();
            if source == Source::Log {
                context.metrics().observe_log_read(polled as u64);
            }
            self.records.reserve(polled.min(left));
            for delivery in deliveries.drain(..) {
                match delivery {
                    Delivery::Batch { to, batch, .. } if is_aborted(&batch) => {
                        self.skip_to(partition, to, gap.take())
                    }
                    Delivery::Batch { batch, .. } if batch.is_control() => {}
                    Delivery::Batch { from, batch, .. } => {
                        let limit = if room.is_first && self.records.is_empty() {
                            usize::MAX
                        } else {
                            limit
                        };
                        if !self.append(partition, from, &batch, limit, gap.take()).await? {
                            return Ok(());
                        }
                    }
                    Delivery::Gap(skipped) if skipped.reason == GapReason::Damaged => {
                        gap = Some(skipped.reason);
                        partition.reader.count_gap(context, &self.client.session, skipped);
                    }
                    // A deletion has expired. Each fetch has a new cursor, so nobody can tell whether this consumer had its key.
                    Delivery::Gap(skipped)
                        if skipped.reason == GapReason::NotKept
                            && partition.reader.stream().is_compacted() => {}
                    Delivery::Gap(skipped) => {
                        self.count_refusal(partition, skipped);
                        return Err(out_of_range());
                    }
                }
            }
            // A second read of the log would mostly find that the next batch does not fit.
            let has_read_log = source == Source::Log && self.has_advanced();
            if position < offsets.end && (has_read_log || self.has_reserved()) {
                self.is_full = true;
                return Ok(());
            }
            tokio::task::consume_budget().await;
        }
        if self.lacks_last_records(partition, offsets.end) {
            self.skip_to(partition, offsets.end, gap);
        }
        self.end_here();
        Ok(())
    }

    /// The consumer is out of range because of this gap. That raises the alert, unless it has chosen the offset itself.
    fn count_refusal(&self, partition: &Partition, gap: Gap) {
        let Some((asked, to)) = partition.to_felix(self.asked.offset).zip(gap.to) else {
            return;
        };
        let client = self.client;
        if !self.has_caught_up && client.overtaken.was_earliest(partition.key(), self.asked.offset) {
            return;
        }
        let from = client.overtaken.refuse(partition.key(), asked..to);
        let uncounted = Gap {
            from: from.max(gap.from),
            ..gap
        };
        partition
            .reader
            .count_gap(&client.broker, &client.session, uncounted);
        let is_seek = !self.has_caught_up && self.asked.offset == 0;
        if from == asked && !is_seek {
            let context = &client.context;
            context
                .metrics()
                .gaps
                .get_or_create(&[("reason", "not_kept")])
                .inc();
        }
    }

    /// Counts the records up to `end` that the consumer has jumped over after it was out of range.
    fn count_jump(&self, partition: &Partition, end: Offset) {
        let client = self.client;
        let asked = partition.to_felix(self.asked.offset);
        if let Some(jumped) = asked.and_then(|asked| client.overtaken.resume(partition.key(), asked)) {
            let to = jumped.end.min(end).max(jumped.start);
            let gap = Gap {
                from: jumped.start,
                to: Some(to),
                reason: GapReason::NotKept,
                lost: Lost::AtMost(jumped.start.distance_to(to)),
            };
            partition.reader.count_gap(&client.broker, &client.session, gap);
        }
    }

    /// Returns the offsets that this consumer may read.
    fn look_up_offsets(&mut self, partition: &Partition) -> Result<Range<Offset>, RequestError> {
        let to_kafka = |range: Range<Offset>| partition.to_kafka(range.start)..partition.to_kafka(range.end);
        let mut offsets = partition.reader.offsets()?;
        let stable_end = partition.reader.stable_end(&offsets);
        self.unstable = (stable_end < offsets.end).then(|| to_kafka(stable_end..offsets.end));
        if self.isolation == Isolation::Committed {
            offsets.end = stable_end;
        }
        self.offsets = to_kafka(offsets.clone());
        Ok(offsets)
    }

    /// Whether compaction may have removed aborted records just before `end`. Kafka Streams restores a store until it has reached that
    /// offset. A partition without transactions never has a marker, because some clients take that for a record.
    fn lacks_last_records(&self, partition: &Partition, end: Offset) -> bool {
        let next = partition.to_felix(self.next);
        next.is_some_and(|next| next < end && !is_offset_jump(next, end))
            && partition.reader.has_had_transactions()
    }

    /// Moves the consumer over aborted records. `gap` lies before them.
    fn skip_to(&mut self, partition: &Partition, to: Offset, gap: Option<GapReason>) {
        let to = partition.to_kafka(to);
        if let Some(reason) = gap {
            self.report_gap(partition, reason, to);
        }
        self.next = to;
        self.offsets.end = self.offsets.end.max(to);
        self.needs_marker = true;
    }

    /// The batches that the log unpacks while it reads.
    fn unpacks(&self) -> Unpacks {
        let takes_any_codec = self.takes_zstd && self.only_codec.is_none();
        if takes_any_codec || !self.client.fetch_hints.has_met_other_codec.load(Relaxed) {
            Unpacks::AllButKafka
        } else {
            Unpacks::All
        }
    }

    /// Where to read; `None` if the consumer has all records below `end`.
    fn start(&self, partition: &Partition, end: Offset) -> Result<Option<Start>, Refusal> {
        Ok(match partition.to_felix(self.next) {
            _ if self.next < 0 => return Err(out_of_range()),
            None => Some(Start::Earliest),
            Some(next) if end <= next && next <= partition.reader.tail().map_err(RequestError::from)? => None,
            Some(next) => Some(Start::Offset(next)),
        })
    }

    /// Sets the high watermark to the consumer's offset, because no record follows. A higher one would show a lag that never ends.
    fn end_here(&mut self) {
        self.offsets = self.offsets.start.min(self.next)..self.next;
        self.has_caught_up = true;
    }

    /// Appends a batch, unless the records would then exceed `limit`. `gap` lies before it. If the future is dropped, nothing is appended.
    async fn append(
        &mut self,
        partition: &Partition,
        from: Offset,
        batch: &Batch,
        limit: usize,
        gap: Option<GapReason>,
    ) -> Result<bool, Refusal> {
        let Some(offsets) = records_from(batch, from) else {
            return Ok(true);
        };
        let before = self.bytes();
        let payload = self.payload(batch, from);
        // A batch is hardly ever smaller in Kafka's format. Without this check, each large batch would be converted twice for a consumer
        // that lags.
        let least = payload.map_or_else(|| batch.plain_len(), |payload| payload.fetched_len());
        let may_fit = before + least <= limit || (before == 0 && !batch.is_compressed());
        let count = match payload {
            _ if !may_fit => 0,
            Some(payload) => {
                payload.append_to(&mut self.records, partition.base());
                batch.record_count()
            }
            None => {
                let plain = self.unpack(batch).await?;
                append_batch(&mut self.records, &plain, from, partition.base())
                    .map_err(|error| Refusal::new(ErrorCode::CorruptMessage, error.to_string()))?
            }
        };
        if !may_fit || self.bytes() > limit {
            self.records.truncate(before);
            self.records.shrink_to_fit();
            self.is_full = true;
            return Ok(false);
        }
        if let Some(reason) = gap {
            self.report_gap(partition, reason, partition.to_kafka(offsets.start));
        }
        if self.has_caught_up {
            self.oldest.get_or_insert_with(|| batch.append_time());
        }
        self.record_count += u64::from(count);
        self.needs_marker = false;
        self.next = partition.to_kafka(offsets.end);
        self.offsets.end = self.offsets.end.max(self.next);
        self._held = Some(self.client.broker.memory().hold(self.bytes() as u64));
        Ok(true)
    }

    /// Other requests run while this one waits for the unpacker, so its bytes have to count before that.
    async fn unpack(&mut self, batch: &Batch) -> Result<PlainBatch, RequestError> {
        let client: &'a Client = self.client;
        if may_wait(batch) && !self.has_reserved() {
            // One reservation covers the rest of the poll too.
            let bytes = batch.plain_len() + POLLED_BYTES.end;
            self.reserved = Some(client.broker.disk_reads().reserve(bytes as u64).await);
        }
        client.broker.unpacker().unpack(batch).await
    }

    /// The producer's payload, if the consumer gets the batch as that. The records before `from` may have been deleted.
    fn payload<'b>(&self, batch: &'b Batch, from: Offset) -> Option<StoredPayload<'b>> {
        let payload = StoredPayload::of(batch)?;
        let differs_from_topic = self.only_codec.is_some_and(|codec| codec != payload.codec());
        if differs_from_topic || (payload.is_zstd() && !self.takes_zstd) {
            self.client.fetch_hints.has_met_other_codec.store(true, Relaxed);
            return None;
        }
        (from <= batch.base_offset()).then_some(payload)
    }

    /// Kafka's protocol cannot tell the consumer, so the broker's log and metrics have to.
    fn report_gap(&self, partition: &Partition, reason: GapReason, to: i64) {
        let context = &self.client.context;
        let stream = partition.reader.stream().name();
        let shard = partition.reader.id();
        let reason = if reason == GapReason::Damaged {
            "damaged"
        } else {
            "former_incarnation"
        };
        context.metrics().gaps.get_or_create(&[("reason", reason)]).inc();
        let client = &self.client.id;
        let from = self.next;
        context.warn(
            reason,
            format_args!("the Kafka client {client} skips from offset {from} to {to} in shard {shard} of stream {stream}, and is not told that records may be lost"),
        );
    }

    /// The last stable offset and the high watermark.
    fn ends(&self) -> (i64, i64) {
        let end = self.offsets.end;
        match (&self.unstable, self.isolation) {
            (None, _) => (end, end),
            (Some(unstable), Isolation::Committed) => (end, unstable.end.max(end)),
            (Some(unstable), Isolation::Uncommitted) => (unstable.start.min(end), end),
        }
    }

    /// Clients compute their lag from an end, so it leaves out the offset jumps ahead of the consumer.
    fn without_jumps(&self, end: i64) -> i64 {
        let Ok(partition) = self.partition else {
            return end;
        };
        let ahead = partition.to_felix(self.next).zip(partition.to_felix(end));
        let skipped = ahead
            .filter(|(next, end)| next < end && is_offset_jump(*next, *end))
            .map_or(0, |(next, end)| partition.reader.skipped_in(next..end));
        end.saturating_sub_unsigned(skipped).max(self.offsets.start)
    }

    pub(super) fn finish(mut self) -> Fetched {
        if let Ok(partition) = self.partition
            && self.has_caught_up
        {
            self.client.caught_up.insert(partition.key(), self.next);
        }
        if let Ok(partition) = self.partition
            && self.record_count > 0
        {
            let records = self.record_count;
            let bytes = self.bytes() as u64;
            let broker = &self.client.broker;
            partition
                .reader
                .count_delivered(broker, self.client.peer.lane, records, bytes, self.oldest);
        }
        if self.needs_marker {
            append_marker(&mut self.records, self.next - 1, self.client.broker.clock().now());
        }
        let (last_stable_offset, high_watermark) = self.ends();
        Fetched {
            index: self.asked.index,
            error: self.partition.err().unwrap_or(ErrorCode::None),
            high_watermark: self.without_jumps(high_watermark),
            last_stable_offset: self.without_jumps(last_stable_offset),
            log_start_offset: self.offsets.start,
            records: self.records.into(),
        }
    }
}

fn batch_bytes(delivery: &Delivery) -> usize {
    match delivery {
        Delivery::Batch { batch, .. } if !batch.is_control() => batch.len(),
        Delivery::Batch { .. } | Delivery::Gap(_) => 0,
    }
}

fn out_of_range() -> Refusal {
    Refusal::new(ErrorCode::OffsetOutOfRange, "the shard does not keep this offset")
}
