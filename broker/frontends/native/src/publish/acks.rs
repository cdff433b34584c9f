//! The acks of one publisher: matches them with their batches, counts them in the metrics, and writes them to the client. Here
//! "acks" includes refusals.

use std::{
    collections::VecDeque,
    future::{Future, poll_fn},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use felix_broker_service::{
    Ended, Phase, RequestError, close_code,
    publish::{Added, Replies, ShardPublisher},
    sockets::{
        BATCH_CHECK, BATCH_GRACE, BATCH_TIMEOUT, MIN_BATCH_THROUGHPUT, MIN_BLOCKING_THROUGHPUT, StallTimeout,
    },
};
use felix_quic::{FrameClass, SendStream};
use felix_wire::{AckEntry, Acks, ErrorCode, Frame, MAX_ACKS_PER_FRAME, MAX_UNACKED_BATCHES};
use tokio::{time, time::Instant};

use super::Publisher;

/// If the batches have fewer bytes than this, about a packet, their deliveries are sent before their acks.
const DELIVERED_FIRST: usize = 2 << 10;
/// Maximum number of acks that are gathered while batches keep coming: half of what a publisher may have unacknowledged.
const ACKS_GATHERED: usize = MAX_ACKS_PER_FRAME / 2;
/// Approximate bytes of an ack or of an empty reply, in a frame of its own.
pub(super) const ENTRY_BYTES: usize = 32;
/// Timeout for the log's last syncs when a publisher ends.
pub(super) const LOG_TIMEOUT: Duration = BATCH_TIMEOUT;
/// How long a requester that hardly reads may make responders wait. It is short, because other requests time out meanwhile.
const REPLIES_GRACE: Duration = Duration::from_secs(2);

/// A batch that was given to the shard and waits for its ack.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// When its last byte was read. `None` for a batch that was skipped.
    pub(super) read_at: Option<u64>,
    pub(super) added: Added,
}

/// A publisher's acks on their way from the shard to the client.
#[derive(Debug)]
pub(super) struct PendingAcks {
    /// Batches that the shard has not acknowledged yet, oldest first. The acks come in this order.
    expected: VecDeque<Sent>,
    /// Acks that are sent together as soon as nothing more can be read at once.
    pub(super) gathered: Vec<AckEntry>,
    /// How many of these have been matched with their batches.
    matched: usize,
    /// When the oldest batch with a gathered ack was read.
    oldest_read_at: Option<u64>,
    /// Bytes that these batches have added to the shard.
    stored: usize,
    /// How long the next ack may wait for the reply to its request. Only the first request after a reply has this.
    may_wait: Option<Duration>,
    /// Until when the gathered ack waits for its reply.
    waits_until: Option<Instant>,
}

impl PendingAcks {
    pub(super) fn new() -> Self {
        Self {
            expected: VecDeque::new(),
            gathered: Vec::with_capacity(ACKS_GATHERED),
            matched: 0,
            oldest_read_at: None,
            stored: 0,
            may_wait: None,
            waits_until: None,
        }
    }

    /// Whether another batch may be read. A client that follows the protocol never has more batches unacknowledged.
    pub(super) fn may_read_more(&self) -> bool {
        self.gathered.len() < ACKS_GATHERED && self.expected.len() < MAX_UNACKED_BATCHES
    }

    /// The number of batches that the shard has not acknowledged yet.
    pub(super) fn expected_acks(&self) -> u32 {
        u32::try_from(self.expected.len()).unwrap_or(u32::MAX)
    }

    pub(super) fn are_gathered(&self) -> bool {
        !self.gathered.is_empty()
    }

    /// Registers a batch whose ack will come, or has come already.
    pub(super) fn expect(&mut self, sent: Sent, publisher: &ShardPublisher) {
        self.expected.push_back(sent);
        self.count(publisher);
        let is_lone = matches!(self.gathered[..], [Ok(_)]) && self.stored < DELIVERED_FIRST;
        self.waits_until = match self.may_wait.take() {
            Some(wait) if is_lone => Some(Instant::now() + wait),
            Some(_) | None => None,
        };
    }

    /// Lets the ack of the next batch wait this long for a reply, if it is a small one. A further batch ends the wait.
    pub(super) const fn let_next_wait(&mut self, wait: Duration) {
        self.may_wait = Some(wait);
    }

    pub(super) const fn waits_for_reply(&self) -> bool {
        self.waits_until.is_some()
    }

    /// Removes the gathered acks, and encodes them in as many frames as they need. The buffer has room for `more_bytes` behind them.
    pub(super) fn encode(&mut self, more_bytes: usize) -> BytesMut {
        let mut bytes = BytesMut::with_capacity(self.gathered.len() * ENTRY_BYTES + more_bytes);
        self.encode_into(&mut bytes);
        bytes
    }

    /// Removes the gathered acks, and appends their frames to `out`.
    pub(super) fn encode_into(&mut self, out: &mut BytesMut) {
        let acks = &mut self.gathered;
        while !acks.is_empty() {
            let frame = Frame::Acks(Acks::take_from(acks));
            frame.encode(out);
            if acks.is_empty()
                && let Frame::Acks(encoded) = frame
            {
                // Reuses the allocation.
                *acks = encoded.into_entries();
                acks.clear();
            }
        }
        self.matched = 0;
        self.stored = 0;
        self.waits_until = None;
    }

    /// Matches new acks with their batches, and counts them in the metrics.
    fn count(&mut self, publisher: &ShardPublisher) {
        let new = self.gathered.iter_mut().skip(self.matched);
        for (response, sent) in new.zip(std::iter::from_fn(|| self.expected.pop_front())) {
            if let Err(refusal) = response {
                super::growth::explain_end(publisher.stream(), refusal);
            }
            publisher.count(response, sent.added);
            if response.is_ok() {
                self.stored += sent.added.bytes;
            }
            self.oldest_read_at = self.oldest_read_at.or(sent.read_at);
        }
        self.matched = self.gathered.len();
    }

    /// Completes when the gathered acks have to be sent.
    ///
    /// The subscriptions that these batches have woken run first, because more clients wait for a delivery. They do not if there is much
    /// to deliver, because publishers that wait for acks would send nothing meanwhile.
    pub(super) fn are_due(&self) -> impl Future<Output = ()> + use<> {
        let waits_until = self.waits_until;
        let delivers_first = self.stored < DELIVERED_FIRST;
        async move {
            match waits_until {
                // Boxed, so that the tasks of other publishers stay small.
                Some(deadline) => Box::pin(time::sleep_until(deadline)).await,
                None if delivers_first => yield_once().await,
                None => {}
            }
        }
    }
}

impl Publisher {
    /// Takes the acks that other threads have released for this publisher.
    pub(super) fn empty_mailbox(&self, pending: &mut PendingAcks) {
        self.inner.take_acks(&mut pending.gathered);
        pending.count(&self.inner);
    }

    /// Writes acks or replies. If the client's flow control blocks them for too long, the QUIC stream is reset: nothing is read
    /// meanwhile, not even a batch that holds memory already.
    pub(super) async fn write_chunk(&self, send: &mut SendStream, chunk: Bytes) -> Result<(), RequestError> {
        let mut chunks = [chunk];
        let taken = AtomicU64::new(0);
        let count = |bytes| {
            taken.fetch_add(bytes as u64, Relaxed);
        };
        let written = tokio::select! {
            biased;
            written = self.connection.write(send, &mut chunks, FrameClass::Urgent, count) => written,
            // Boxed only if the write waits, so that the task stays small.
            () = async { Box::pin(self.acks_block_others(&taken)).await } => {
                let refused = unread();
                // An error frame cannot follow: the stream may be in the middle of a frame, and flow control blocks it anyway.
                send.reset(close_code(refused.refusal.code));
                return Err(refused);
            }
        };
        written.map_err(|error| RequestError::new(ErrorCode::ProtocolViolation, error.to_string()))
    }

    /// Writes the gathered acks.
    pub(super) async fn write(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
    ) -> Result<(), RequestError> {
        if pending.are_gathered() {
            self.write_chunk(send, pending.encode(0).freeze()).await?;
            self.observe_ack_time(pending);
        }
        Ok(())
    }

    /// Counts the time since the oldest batch with a gathered ack was read.
    pub(super) fn observe_ack_time(&self, pending: &mut PendingAcks) {
        if let Some(read_at) = pending.oldest_read_at.take() {
            let context = self.inner.context();
            context
                .metrics()
                .observe_ack(context.clock().now().0.saturating_sub(read_at));
        }
    }

    /// Waits until the shard has acknowledged all batches, and writes the acks as they come.
    pub(super) async fn flush_acks(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
    ) -> Result<(), RequestError> {
        let too_late = time::sleep(LOG_TIMEOUT);
        tokio::pin!(too_late);
        loop {
            // This is read first, so that the last acks of a former leader are in the mailbox.
            let has_stepped_down = self.inner.check_served() == Err(Ended::Term);
            self.empty_mailbox(pending);
            self.write(send, pending).await?;
            if pending.expected.is_empty() {
                return Ok(());
            }
            if has_stepped_down {
                return Err(Ended::Term.into());
            }
            tokio::select! {
                () = self.inner.woken() => {}
                () = &mut too_late => {
                    return Err(RequestError::new(ErrorCode::LogFailed, "the log did not answer in time"));
                }
            }
        }
    }

    /// Completes when a write has made no progress for [`BATCH_TIMEOUT`], or too little while others wait for its memory or the broker
    /// is stopping.
    async fn acks_block_others(&self, taken: &AtomicU64) {
        let context = self.inner.context();
        let replies = self.inner.replies();
        let mut stopped = StallTimeout::new(BATCH_TIMEOUT, 1);
        let mut for_publishers = StallTimeout::new(BATCH_GRACE, MIN_BATCH_THROUGHPUT);
        let mut for_responders = StallTimeout::new(REPLIES_GRACE, MIN_BLOCKING_THROUGHPUT);
        loop {
            time::sleep(BATCH_CHECK).await;
            let now = Instant::now();
            let taken = taken.load(Relaxed);
            let holds_batch = self.begun.load(Relaxed) && self.connection.in_flight().is_short();
            let holds_replies = replies.is_some() && context.memory().keeps_publishers_out();
            let is_urgent = holds_batch || holds_replies || context.stopping().has_reached(Phase::Leaving);
            if stopped.record(now, true, taken)
                || for_publishers.record(now, is_urgent, taken)
                || for_responders.record(now, replies.is_some_and(Replies::is_full), taken)
            {
                return;
            }
        }
    }
}

/// Lets the tasks run that are woken already. Tokio's `yield_now` would also poll the sockets, which is a system call.
pub(super) fn yield_once() -> impl Future<Output = ()> {
    let mut yields = true;
    poll_fn(move |cx| {
        if std::mem::take(&mut yields) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    })
}

pub(super) fn unread() -> RequestError {
    RequestError::new(
        ErrorCode::Overloaded,
        "the client does not read its acks or replies",
    )
}
