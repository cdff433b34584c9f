//! A publisher on one shard, whichever protocol it speaks. The front ends read its batches, and send its acks.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_catalogue::StreamSpec;
use felix_core::{BATCH_OVERHEAD, Publish, PublisherId};
use felix_wire::{
    AckEntry, ErrorCode, HEADER_LEN, IncomingBatch, MAX_BATCH_BYTES, Nanos, OpenPublish, ProducerEpoch,
    ProducerId,
};
use tokio::time;

use crate::{
    base::{
        metrics::{LaneCounters, Limit},
        pool::Permit,
        request_error::RequestError,
    },
    context::BrokerContext,
    shards::{
        shard::{Mailbox, ShardHandle},
        streams::{BeyondRetention, Stream},
    },
};

/// The maximum batch size that is announced to publishers, unless records may be larger. Throughput gains nothing from more.
const USUAL_BATCH_BYTES: usize = 4 << 20;
/// A waiting publisher asks the token bucket at least this often, because its wait shrinks when others have sent all they had.
const RATE_RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Dropping it closes it, and drops its remaining acks.
pub(crate) struct ShardPublisher {
    pub(crate) context: Arc<BrokerContext>,
    pub(crate) stream: Arc<Stream>,
    pub(crate) shard: Arc<ShardHandle>,
    pub(crate) id: PublisherId,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    /// The stream is compacted.
    requires_keys: bool,
    counters: Arc<LaneCounters>,
}

/// Why a stream does not take a valid batch.
pub(crate) enum Unfit {
    LacksKey,
    /// An earlier attempt may have stored the batch, because the retention can change.
    BeyondRetention(BeyondRetention),
}

/// What a batch adds to its shard if it is acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Added {
    pub(crate) records: u32,
    pub(crate) bytes: usize,
    pub(crate) plain_bytes: usize,
}

impl ShardPublisher {
    /// Registers a publisher with its shard. It counts towards the broker's limit until the permit is dropped.
    ///
    /// Its client must send nothing before [`ShardHandle::unsealed`]. The target of a move knows only the producers that were
    /// registered before the log was sealed, and could not deduplicate the batches of any other.
    pub(crate) fn open(
        context: &Arc<BrokerContext>,
        stream: Arc<Stream>,
        shard: Arc<ShardHandle>,
        open: &OpenPublish,
        lane: u8,
    ) -> Result<(Self, Permit), RequestError> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let Some(permit) = context.publishers.try_acquire() else {
            context.limits.record_refusal(Limit::Publishers);
            let message = "the broker has as many publishers as it may";
            return Err(RequestError::new(ErrorCode::TooManyPublishers, message));
        };
        let id = PublisherId(NEXT_ID.fetch_add(1, Relaxed));
        let publisher = Self {
            context: Arc::clone(context),
            id,
            mailbox: shard.open_publisher(id, open),
            producer: open.producer,
            epoch: open.epoch,
            requires_keys: stream.is_compacted(),
            counters: stream.counters().of_lane(lane),
            stream,
            shard,
        };
        Ok((publisher, permit))
    }

    /// Waits until the bytes are charged to the rate limit. A caller that gives up has to call [`Self::refund`].
    pub(crate) async fn wait_for_rate(&self, bytes: u32) {
        loop {
            let changed = self.shard.publishers().notified();
            let Err(estimate) = self.shard.charge_or_queue(self.id, bytes) else {
                return;
            };
            time::timeout(estimate.min(RATE_RECHECK_INTERVAL), changed)
                .await
                .ok();
        }
    }

    /// Leaves the queue of the rate limit, and gives back bytes that were charged and not offered.
    pub(crate) fn refund(&self, bytes: u32) {
        self.shard.leave_rate_limit(self.id, bytes);
    }

    /// Checks the stream's rules. `needed_until` is the latest time for which a record of the batch is scheduled.
    pub(crate) fn check(&self, batch: &IncomingBatch, needed_until: Option<Nanos>) -> Result<(), Unfit> {
        if self.requires_keys && batch.lacks_a_key() {
            return Err(Unfit::LacksKey);
        }
        let Some(time) = needed_until else {
            return Ok(());
        };
        let kept = self.stream.check_kept_until(time, self.context.clock.now());
        kept.map_err(Unfit::BeyondRetention)
    }

    /// Repeats `publish` until the shard has taken the batch. If the future is dropped, it has not.
    pub(crate) async fn offer(
        &self,
        mut batch: IncomingBatch,
        mut publish: impl FnMut(IncomingBatch, Nanos) -> Publish,
    ) -> Added {
        let added = Added {
            records: batch.header().record_count,
            bytes: batch.len(),
            plain_bytes: batch.plain_len(),
        };
        loop {
            let woken = self.shard.publishers().notified();
            match publish(batch, self.context.clock.now()) {
                Publish::Taken | Publish::Refused(_) => return added,
                // The batch was sent before, and its records were counted then.
                Publish::Known => return Added::default(),
                Publish::Wait(waiting) => batch = waiting,
            }
            // The permit of the batch does not cover its keys.
            let _keys = batch
                .keys()
                .map(|keys| self.context.memory.hold(keys.len() as u64));
            woken.await;
        }
    }

    /// Counts a batch's ack or refusal in the metrics.
    pub(crate) fn count(&self, ack: &AckEntry, added: Added) {
        match ack {
            Ok(_) => {
                self.context.metrics.observe_stored(added.records, added.bytes);
                self.counters
                    .observe_stored(added.records, added.bytes, added.plain_bytes);
            }
            Err(refusal) => self.context.metrics.observe_refused(refusal.code),
        }
    }
}

impl Drop for ShardPublisher {
    fn drop(&mut self) {
        self.shard
            .close_publisher(self.id, self.producer, self.context.clock.now());
    }
}

/// The maximum batch size for publishers of a stream. It holds a record of the maximum size, unless the ring or the memory budget
/// is smaller.
pub(crate) fn max_batch_bytes(context: &BrokerContext, stream: &Stream) -> usize {
    batch_limit(context, &stream.spec()).0
}

/// The [`max_batch_bytes`] of a stream with this spec, and the setting that raises it.
pub(crate) fn batch_limit(context: &BrokerContext, spec: &StreamSpec) -> (usize, &'static str) {
    let usual = USUAL_BATCH_BYTES.max(context.max_record_bytes + HEADER_LEN + (64 << 10));
    // Each record has to fit into a part of a snapshot.
    let overhead = spec.compaction.map_or(0, |_| felix_core::PART_OVERHEAD_BYTES);
    let to_usize = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let ring = to_usize(spec.ring_bytes.saturating_sub(BATCH_OVERHEAD));
    let permit = to_usize(context.budget.max_batch_bytes());
    (usual.min(MAX_BATCH_BYTES - overhead), "max_record_bytes")
        .min((ring, "the stream's ringBytes"))
        .min((permit, "memory_budget"))
}
