//! The answers to one publisher: which batch each is for, what the metrics say of it, and how they go out.

use std::{
    collections::VecDeque,
    future::{Future, poll_fn},
    sync::atomic::Ordering::Relaxed,
    task::Poll,
    time::Duration,
};

use felix_quic::SendStream;
use felix_wire::{AckEntry, Acks, ErrorCode, Frame, MAX_ACKS_PER_FRAME, MAX_UNACKED_BATCHES};
use tokio::time;

use super::{
    Publisher,
    reading::{BATCH_FLOOR, BATCH_GRACE, BATCH_TIMEOUT},
};
use crate::{
    base::{
        metrics::Metrics,
        request_error::{RequestError, close_code},
        shutdown::Phase,
    },
    clients::{
        patience::{Patience, Watched},
        refusal::encode,
        turns::Line,
    },
    shards::shard::Ended,
};

/// Bytes below which a delivery leaves before its acks, about a packet.
const DELIVERED_FIRST: usize = 2 << 10;
/// Answers that are gathered while batches keep coming, half of what a publisher may have open.
const ACKS_GATHERED: usize = MAX_ACKS_PER_FRAME / 2;
/// How long a stream that is to end waits for the log.
const LOG_TIMEOUT: Duration = BATCH_TIMEOUT;

/// A batch that the shard was given to answer.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// When its last byte was read. `None` for one that was read over.
    pub(super) read_at: Option<u64>,
    /// What it adds to the shard if it is stored.
    pub(super) records: u32,
    pub(super) bytes: usize,
}

/// The answers to a publisher, from the shard to the client.
#[derive(Debug)]
pub(super) struct Answers {
    /// Batches that the shard has not answered yet, oldest first. The shard answers in this order.
    expected: VecDeque<Sent>,
    /// Answers that go out together as soon as nothing more can be read at once.
    pub(super) gathered: Vec<AckEntry>,
    /// How many of these have been matched with their batches.
    matched: usize,
    /// When the oldest of the batches was read whose answers are gathered.
    oldest_read_at: Option<u64>,
    /// Bytes that these batches have added to the shard.
    stored: usize,
}

impl Answers {
    pub(super) fn new() -> Self {
        Self {
            expected: VecDeque::new(),
            gathered: Vec::with_capacity(ACKS_GATHERED),
            matched: 0,
            oldest_read_at: None,
            stored: 0,
        }
    }

    /// Whether a further batch may be read. A client that keeps to the protocol never has more than these open.
    pub(super) fn may_be_more(&self) -> bool {
        self.gathered.len() < ACKS_GATHERED && self.expected.len() < MAX_UNACKED_BATCHES
    }

    pub(super) fn are_gathered(&self) -> bool {
        !self.gathered.is_empty()
    }

    /// The shard answers a further batch, or has done so already.
    pub(super) fn expect(&mut self, sent: Sent, metrics: &Metrics) {
        self.expected.push_back(sent);
        self.count(metrics);
    }

    /// Counts the batches whose answers have come.
    fn count(&mut self, metrics: &Metrics) {
        let new = self.gathered.iter().skip(self.matched);
        for (answer, sent) in new.zip(std::iter::from_fn(|| self.expected.pop_front())) {
            match answer {
                Ok(_) => {
                    metrics.observe_stored(sent.records, sent.bytes);
                    self.stored += sent.bytes;
                }
                Err(refusal) => metrics.observe_refused(refusal.code),
            }
            self.oldest_read_at = self.oldest_read_at.or(sent.read_at);
        }
        self.matched = self.gathered.len();
    }

    /// Lets the subscriptions that were woken for these batches have their turn before the acks: more people wait for a delivery. Not
    /// where there is much to deliver: meanwhile publishers that wait for their answers would send nothing.
    pub(super) fn let_deliver(&self) -> impl Future<Output = ()> + use<> {
        let mut gives_way = self.stored < DELIVERED_FIRST;
        // Tokio's `yield_now` would also wait for a look at the sockets, which is a system call.
        poll_fn(move |cx| {
            if std::mem::take(&mut gives_way) {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Poll::Ready(())
        })
    }
}

impl Publisher {
    /// Takes the answers that others have released for this publisher.
    pub(super) fn empty_mailbox(&self, answers: &mut Answers) {
        self.mailbox.empty_into(&mut answers.gathered);
        answers.count(&self.broker.metrics);
    }

    /// Hands gathered answers to QUIC, in as many frames as they need. The stream is reset if the client leaves no room for
    /// them for too long: meanwhile nothing more is read, of a batch either that has its memory already.
    pub(super) async fn write(
        &self,
        send: &mut SendStream,
        answers: &mut Answers,
    ) -> Result<(), RequestError> {
        let acks = &mut answers.gathered;
        while !acks.is_empty() {
            let frame = Frame::Acks(Acks::take_from(acks));
            let mut chunks = [encode(&frame)];
            let written = tokio::select! {
                biased;
                written = self.connection.turns().write(send, &mut chunks, Line::Usual, |_| {}) => written,
                () = self.answers_hold_up_others() => {
                    let refused = unread();
                    // Inside a frame another one would be read as a part of it. There is no room for one either.
                    send.reset(close_code(refused.refusal.code));
                    return Err(refused);
                }
            };
            written.map_err(|error| RequestError::new(ErrorCode::ProtocolViolation, error.to_string()))?;
            if let (Frame::Acks(written), true) = (frame, acks.is_empty()) {
                // The room is used again.
                *acks = written.into_entries();
                acks.clear();
            }
        }
        (answers.matched, answers.stored) = (0, 0);
        if let Some(read_at) = answers.oldest_read_at.take() {
            self.broker
                .metrics
                .observe_ack(self.broker.clock.now().0.saturating_sub(read_at));
        }
        Ok(())
    }

    /// Waits until the shard has answered all that was sent, and hands the answers on as they come.
    pub(super) async fn answer_the_rest(
        &self,
        send: &mut SendStream,
        answers: &mut Answers,
    ) -> Result<(), RequestError> {
        let too_late = time::sleep(LOG_TIMEOUT);
        tokio::pin!(too_late);
        loop {
            // This is read first, so that the last answers of a former leader are in the mailbox.
            let has_stepped_down = self.shard.has_stepped_down();
            self.empty_mailbox(answers);
            if answers.are_gathered() {
                self.write(send, answers).await?;
            }
            if answers.expected.is_empty() {
                return Ok(());
            }
            if has_stepped_down {
                return Err(Ended::Lead.into());
            }
            tokio::select! {
                () = self.mailbox.woken.notified() => {}
                () = &mut too_late => {
                    return Err(RequestError::new(ErrorCode::LogFailed, "the log did not answer in time"));
                }
            }
        }
    }

    /// Ends when answers that are being written have had the time that a batch has, or the grace while others wait for memory
    /// or for the broker's end.
    async fn answers_hold_up_others(&self) {
        let look = || {
            let holds_memory = self.begun.load(Relaxed) && self.connection.in_flight().is_short();
            (
                holds_memory || self.broker.stopping.has_reached(Phase::Leaving),
                0,
            )
        };
        let mut patience = Patience::new(BATCH_GRACE, BATCH_FLOOR);
        let too_slow = async { while patience.watch(look).await == Watched::StandsAside {} };
        time::timeout(BATCH_TIMEOUT, too_slow).await.ok();
    }
}

fn unread() -> RequestError {
    RequestError::new(ErrorCode::Overloaded, "the client does not read its acks")
}
