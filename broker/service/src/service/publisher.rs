//! A publisher on one shard, whichever protocol it speaks. The front ends read its batches, and send its acks.

mod conditions;
mod opening;
mod producer;
mod rate_limit;
mod requests;
mod sending;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use felix_catalogue::StreamSpec;
use felix_core::{Admission, BATCH_OVERHEAD, Publish, PublisherId, RequestTime, Requester, Shard};
use felix_wire::{
    AckEntry, BatchHeader, ErrorCode, HEADER_LEN, IncomingBatch, MAX_BATCH_BYTES, Nanos, OpenPublish,
    ProducerEpoch, ProducerId, Refusal,
};
use parking_lot::Mutex;
use tokio::sync::futures::Notified;

use crate::{
    base::{
        metrics::{LaneCounters, Limit},
        pool::Permit,
        request_error::RequestError,
    },
    context::BrokerContext,
    service::local_shard::LocalShard,
    shards::{
        readers_share::hold_back,
        shard::{Ended, Mailbox, ShardHandle, WakeGroup},
        streams::{BeyondRetention, Stream},
    },
};

pub use conditions::Undecided;
pub use rate_limit::Charge;
pub use sending::SentBatch;

/// The maximum batch size that is announced to publishers, unless records may be larger. Throughput gains nothing from more.
const USUAL_BATCH_BYTES: usize = 4 << 20;

/// Publishes one producer's batches to one shard. Dropping it closes it, and drops its remaining acks.
///
/// A front end that has a whole batch calls [`Self::send`] and [`Self::ack`]. One that can leave a batch unread while it waits calls
/// [`Self::charge`], [`Self::offer`] and [`Self::take_acks`] instead. A publisher is used in only one of these ways.
pub struct ShardPublisher {
    context: Arc<BrokerContext>,
    stream: Arc<Stream>,
    shard: Arc<ShardHandle>,
    id: PublisherId,
    mailbox: Arc<Mailbox>,
    producer: ProducerId,
    epoch: ProducerEpoch,
    /// The stream is compacted.
    requires_keys: bool,
    counters: Arc<LaneCounters>,
    /// Bytes that are charged to the rate limit already, for the next batches.
    reserved: AtomicU32,
    /// Set if the records are requests.
    requester: Option<Box<Requester>>,
    acks: Mutex<sending::Acks>,
}

/// Why a stream does not take a valid batch.
pub enum Unfit {
    /// The stream is compacted, and a record has no key.
    LacksKey,
    /// An earlier attempt may have stored the batch, because the retention can change.
    BeyondRetention(BeyondRetention),
}

/// What a batch adds to its shard if it is acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Added {
    pub(crate) records: u32,
    /// Its bytes as they are stored.
    pub bytes: usize,
    pub(crate) plain_bytes: usize,
}

impl ShardPublisher {
    /// Registers a publisher with its shard. It counts towards the broker's limit until the permit is dropped.
    ///
    /// Its client must send nothing before [`Self::unsealed`]. The target of a move knows only the producers that were
    /// registered before the log was sealed, and could not deduplicate the batches of any other.
    pub fn open(
        context: &Arc<BrokerContext>,
        stream: Arc<Stream>,
        LocalShard(shard): LocalShard,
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
            reserved: AtomicU32::new(0),
            requester: None,
            acks: Mutex::default(),
            stream,
            shard,
        };
        Ok((publisher, permit))
    }

    /// The broker that serves it.
    pub fn context(&self) -> &BrokerContext {
        &self.context
    }

    /// The stream of its shard.
    pub fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Whether the broker is far enough from its limit of publishers to keep this one open while it is idle.
    pub fn may_stay_open(&self) -> bool {
        self.context.publishers.count() < self.context.publishers.limit() / 2
    }

    /// Fails once this broker no longer serves the shard.
    pub fn check_served(&self) -> Result<(), Ended> {
        self.shard.check_served()
    }

    /// Waits while a move sends the end of the log to another broker. Fails if the shard has moved.
    pub async fn unsealed(&self) -> Result<(), Ended> {
        self.shard.unsealed().await
    }

    /// Whether a compressed batch should come with its keys; see [`felix_core::Shard::needs_keys`].
    pub fn needs_keys(&self) -> bool {
        self.shard.read_core(Shard::needs_keys)
    }

    /// Whether subscriptions and the log admit a batch now.
    pub fn admit(&self) -> Admission {
        self.shard.admit()
    }

    /// Waits until subscriptions, the log and the memory budget admit a batch. Returns false if memory is full and the stream sheds.
    pub fn until_admitted(&self) -> impl Future<Output = bool> {
        self.shard.until_admitted(self.stream.sheds())
    }

    /// Checks the stream's rules. `needed_until` is the latest time for which a record of the batch is scheduled.
    pub fn check(&self, batch: &IncomingBatch, needed_until: Option<Nanos>) -> Result<(), Unfit> {
        if self.requires_keys && batch.lacks_a_key() {
            return Err(Unfit::LacksKey);
        }
        let Some(time) = needed_until else {
            return Ok(());
        };
        let kept = self.stream.check_kept_until(time, self.context.clock.now());
        kept.map_err(Unfit::BeyondRetention)
    }

    /// Offers a batch that was charged, until the shard has taken it. If the future is dropped, it has not. The acks that are due are added
    /// to `out`. `shards` is the number of shards among which the client has placed its keys, or 0 if a growth does not concern it.
    ///
    /// A batch with a condition may come back. The caller then sends the acks of earlier batches while it waits for the search.
    pub async fn offer(
        &self,
        batch: IncomingBatch,
        shards: u32,
        out: &mut Vec<AckEntry>,
    ) -> Result<Added, Box<Undecided>> {
        if shards > 0 && shards < self.stream.shard_count() {
            Box::pin(self.ensure_fence()).await;
        }
        let Self { shard, mailbox, .. } = self;
        let publish = |batch, wall| match &self.requester {
            None => shard.publish_unless_fenced(mailbox, shards, batch, wall, out),
            Some(requester) => {
                let monotonic = self.context.session_clock.now();
                let now = RequestTime { wall, monotonic };
                shard.publish_requests(mailbox, requester, batch, now, out)
            }
        };
        self.until_taken(batch, publish).await
    }

    /// Gives the log its fence. Nothing else does that after a growth without cuts, a restore, or the loss of a volume.
    async fn ensure_fence(&self) {
        if let Some(count) = self.stream.growths().last_count() {
            // A log that cannot take the fence does not take the publisher's batch either, which then gets the error.
            self.shard.fence(count, self.context.clock.now()).await.ok();
        }
    }

    /// Repeats `publish` until the shard has taken the batch, or asks for a search. If the future is dropped, it has not.
    async fn until_taken(
        &self,
        mut batch: IncomingBatch,
        mut publish: impl FnMut(IncomingBatch, Nanos) -> Publish,
    ) -> Result<Added, Box<Undecided>> {
        if let Some(wait) = self.charge_readers_share(batch.len()) {
            hold_back(wait, &self.context.metrics.publish_held_back_seconds).await;
        }
        let added = Added {
            records: batch.header().record_count,
            bytes: batch.len(),
            plain_bytes: batch.plain_len(),
        };
        loop {
            let woken = self.shard.publishers().notified();
            match publish(batch, self.context.clock.now()) {
                Publish::Taken | Publish::Refused(_) => return Ok(added),
                // The batch was sent before, and its records were counted then.
                Publish::Known => return Ok(Added::default()),
                Publish::Wait(waiting) => batch = waiting,
                Publish::Search { batch, until } => return Err(Box::new(Undecided { batch, until })),
            }
            // The permit of the batch does not cover its keys.
            let _keys = batch
                .keys()
                .map(|keys| self.context.memory.hold(keys.len() as u64));
            woken.await;
        }
    }

    /// How long a batch has to wait for readers that have fallen behind, if it has to.
    fn charge_readers_share(&self, bytes: usize) -> Option<Duration> {
        let share = &self.context.readers_share;
        Some(share.charge(self.shard.incarnation, bytes, Instant::now)).filter(|wait| !wait.is_zero())
    }

    /// Refuses a batch. With its `header`, the shard acknowledges it instead if an earlier attempt has stored it.
    pub fn refuse(&self, header: Option<&BatchHeader>, refusal: Refusal, out: &mut Vec<AckEntry>) {
        match header.filter(|header| self.is_own(&header.origin)) {
            Some(header) => self.shard.refuse_unread(&self.mailbox, header, refusal, out),
            None => self.shard.refuse(&self.mailbox, refusal, out),
        }
    }

    /// Completes when there are acks or replies, when the stream's spec has changed, and when the shard has ended.
    pub fn woken(&self) -> Notified<'_> {
        self.mailbox.woken.notified()
    }

    /// Lets the syncs of a log wake this publisher together with the others of its connection.
    pub fn wake_with(&self, group: &WakeGroup) {
        if self.shard.disk_log().is_some() {
            group.add(&self.mailbox);
        }
    }

    /// Adds the acks that other threads have released to `out`.
    pub fn take_acks(&self, out: &mut Vec<AckEntry>) {
        self.mailbox.empty_into(out);
    }

    /// Counts a batch's ack or refusal in the metrics.
    pub fn count(&self, ack: &AckEntry, added: Added) {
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
        if let Some(requester) = &self.requester {
            self.shard
                .close_requester(requester, self.context.session_clock.now());
        }
        self.refund(self.reserved.load(Relaxed));
        self.shard
            .close_publisher(self.id, self.producer, self.context.clock.now());
    }
}

/// The maximum batch size for publishers of a stream. It holds a record of the maximum size, unless the ring or the memory budget
/// is smaller.
pub fn max_batch_bytes(context: &BrokerContext, stream: &Stream) -> usize {
    batch_limit(context, &stream.spec()).0
}

/// The [`max_batch_bytes`] of a stream with this spec, and the setting that raises it.
pub fn batch_limit(context: &BrokerContext, spec: &StreamSpec) -> (usize, &'static str) {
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
