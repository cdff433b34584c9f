//! The part of a publisher that serves one shard: an outbox behind a lock, and a task that owns the QUIC stream.
//!
//! A record passes no queue. The sender's own call appends it to the open batch. If no batch is in flight, the same call seals the
//! batch and hands it to QUIC. Otherwise it wakes the task, which first lets all other tasks run once and then seals what they have
//! appended. So concurrent senders share batches without a timer.

mod task;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use felix_quic::{SendStream, WriteError};
use felix_wire::{BatchBuilder, ErrorCode, Incarnation, ProducerId, ShardId, StreamName};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::ack::{Ack, UnreportedFailures};
use crate::error::PublishError;
use crate::frames::code_of;
use crate::link::Links;
use crate::liveness::Waiting;
use crate::outbox::{Limits, NotAccepted, Outbox};
use crate::record::Record;
use crate::route::Route;
use task::{StreamEnd, ended_by};

/// The shard that is published to, and by whom.
pub(crate) struct Destination {
    pub(crate) stream: StreamName,
    /// The life of the stream in which it had this number of shards.
    pub(crate) incarnation: Incarnation,
    pub(crate) shards: u32,
    pub(crate) shard: ShardId,
    pub(crate) producer: ProducerId,
}

/// See the module.
pub(crate) struct ShardPublisher {
    destination: Destination,
    links: Arc<Links>,
    route: Route,
    /// Whether the state has a reason in `unavailable`. Senders read this without the lock.
    is_unavailable: AtomicBool,
    /// How long a record may wait for its answer.
    delivery_timeout: Duration,
    state: Mutex<State>,
    /// Wakes senders that wait for room.
    capacity_freed: Notify,
    /// Wakes those who wait until batches are answered or given up.
    completed: Notify,
}

struct State {
    outbox: Outbox,
    /// The stream on which batches are sent; `None` while the publisher is not open at the broker.
    stream: Option<SendStream>,
    /// The publisher moves to the shard's owner, so no further batch is begun on this stream.
    moving: bool,
    /// What the broker has said about the shard's owner, while that is away.
    unavailable: Option<String>,
    /// The largest batch and record that the broker has named, in bytes; `None` until the publisher was open.
    sizes: Option<(u32, u32)>,
    /// The stream has begun a new life, and its number of shards there is not known yet.
    is_recreated: bool,
    /// Wakes the task, if it sleeps.
    task: Option<Waker>,
    /// Whether senders wait for room.
    has_waiting_senders: bool,
    /// Has one permit. The first sender that waits for room holds it, the others wait for it in order.
    wait_queue: Arc<Semaphore>,
    /// Whether a flush waits for answers.
    flushing: bool,
    /// Whether the task has let other tasks run before it seals the open batch.
    yielded: bool,
    /// How many more times the task lets others run before it writes what QUIC had no room for.
    steps_back: Option<u8>,
    /// The publisher was dropped or closed, so the task ends once the outbox is empty.
    closing: bool,
    /// Why the broker has ended or refused the publisher last, if it may be opened again.
    refused: Option<PublishError>,
    /// Why the publisher is finished, if it is.
    stopped: Option<PublishError>,
}

impl ShardPublisher {
    pub(crate) fn new(
        destination: Destination,
        links: Arc<Links>,
        limits: Limits,
        delivery_timeout: Duration,
    ) -> Self {
        let Destination {
            incarnation,
            shard,
            producer,
            ..
        } = destination;
        let outbox = Outbox::new(shard, producer, incarnation, limits);
        Self {
            route: Route::new(&links, &destination.stream, shard),
            is_unavailable: AtomicBool::new(false),
            destination,
            links,
            delivery_timeout,
            state: Mutex::new(State {
                outbox,
                stream: None,
                moving: false,
                unavailable: None,
                sizes: None,
                is_recreated: false,
                task: None,
                has_waiting_senders: false,
                wait_queue: Arc::new(Semaphore::new(1)),
                flushing: false,
                yielded: false,
                steps_back: None,
                closing: false,
                refused: None,
                stopped: None,
            }),
            capacity_freed: Notify::new(),
            completed: Notify::new(),
        }
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.destination.shard
    }

    /// Whether the shard's owner is known to be away.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_unavailable.load(Ordering::Relaxed)
    }

    fn set_unavailable(&self, reason: Option<String>) {
        let was_unavailable = self.is_unavailable.swap(reason.is_some(), Ordering::Relaxed);
        if !was_unavailable && reason.is_some() {
            tracing::warn!(reason, "the publisher waits for the owner of a shard");
        }
        self.lock().unavailable = reason;
    }

    /// The largest batch and record that the broker takes, once the publisher was open.
    pub(crate) fn sizes(&self) -> Option<(u32, u32)> {
        self.lock().sizes
    }

    /// Takes the sizes of another shard, unless it knows its own.
    pub(crate) fn assume_sizes(&self, (batch_bytes, record_bytes): (u32, u32)) {
        let mut state = self.lock();
        if state.sizes.is_none() {
            state.outbox.adopt_limits(batch_bytes, record_bytes);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a record if there is room. A sender that is not `has_permit` gets room only while nobody waits for it.
    pub(crate) fn try_send(&self, record: &Record<'_>, has_permit: bool) -> Result<Ack, NotAccepted> {
        let mut state = self.lock();
        state.check(has_permit)?;
        let ack = state
            .outbox
            .push(record, Instant::now)
            .inspect_err(|_| state.has_waiting_senders = true)?;
        if state.stream.is_some() && state.outbox.nothing_in_flight() {
            state.outbox.seal_due();
            state.write_now();
        } else {
            state.wake_task();
        }
        Ok(ack)
    }

    /// Takes a whole batch in the same way. If there is no room, it stays in `batch`.
    pub(crate) fn try_send_batch(
        &self,
        batch: &mut Option<BatchBuilder>,
        has_permit: bool,
    ) -> Result<Ack, NotAccepted> {
        let mut state = self.lock();
        state.check(has_permit)?;
        let ack = state
            .outbox
            .push_batch(batch, Instant::now())
            .inspect_err(|_| state.has_waiting_senders = true)?;
        state.write_now();
        Ok(ack)
    }

    /// An empty batch for [`try_send_batch`](Self::try_send_batch), and the largest record that the broker takes, in bytes.
    pub(crate) fn builder(&self) -> (BatchBuilder, usize) {
        let state = self.lock();
        (state.outbox.builder(), state.outbox.record_bytes())
    }

    /// Repeats `attempt` until there is room for what it sends. Senders are served in the order in which they came.
    pub(crate) async fn when_capacity<T>(
        &self,
        mut attempt: impl FnMut() -> Result<T, NotAccepted>,
    ) -> Result<T, PublishError> {
        let _permit = self.acquire_permit().await;
        loop {
            let mut freed = pin!(self.capacity_freed.notified());
            freed.as_mut().enable();
            match attempt() {
                Ok(sent) => return Ok(sent),
                Err(NotAccepted::Never(error)) => {
                    // The next sender would otherwise wait for an answer that may never come.
                    self.wake_waiting();
                    return Err(error);
                }
                Err(NotAccepted::Full) => freed.await,
            }
        }
    }

    /// Waits for the turn. A sender whose semaphore was replaced meanwhile gets in line again.
    async fn acquire_permit(&self) -> OwnedSemaphorePermit {
        loop {
            let wait_queue = self.lock().wait_queue.clone();
            if let Ok(permit) = wait_queue.acquire_owned().await {
                return permit;
            }
        }
    }

    /// Takes no more records, and lets the task end once everything is answered.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.closing = true;
        state.wake_task();
    }

    /// What the count of settled batches will be when everything that is held now has been answered or given up.
    pub(crate) fn completed_with_all(&self) -> u64 {
        self.lock().outbox.completed_with_all()
    }

    /// Waits until this number of batches has been answered or given up, however much is sent meanwhile.
    pub(crate) async fn until_completed(&self, batches: u64) {
        loop {
            let mut completed = pin!(self.completed.notified());
            completed.as_mut().enable();
            {
                let mut state = self.lock();
                if state.outbox.completed() >= batches {
                    return;
                }
                state.flushing = true;
            }
            completed.await;
        }
    }

    /// The failed records of which no [`Ack`] has told its user.
    pub(crate) fn unreported(&self) -> Arc<UnreportedFailures> {
        self.lock().outbox.unreported()
    }

    /// Why the publisher could not be opened within the delivery time-out.
    pub(crate) fn not_opened(&self) -> PublishError {
        let refused = self.lock().refused.clone();
        refused.unwrap_or_else(|| self.links.not_opened(self.delivery_timeout).into())
    }

    /// Wakes those who wait for room, and those who wait for answers.
    fn wake_waiting(&self) {
        self.unlock_and_wake(self.lock());
    }

    /// The same for a caller that has changed the state and still holds the lock.
    fn unlock_and_wake(&self, mut state: MutexGuard<'_, State>) {
        let has_waiting_senders = std::mem::take(&mut state.has_waiting_senders);
        let flushing = std::mem::take(&mut state.flushing);
        // With an empty outbox, no further answer will wake the sender whose turn it is. That sender may be a future that is kept
        // without being polled, so its turn ends here and the others go on.
        if state.outbox.is_idle() && state.wait_queue.available_permits() == 0 {
            std::mem::replace(&mut state.wait_queue, Arc::new(Semaphore::new(1))).close();
        }
        drop(state);
        if has_waiting_senders {
            self.capacity_freed.notify_waiters();
        }
        if flushing {
            self.completed.notify_waiters();
        }
    }

    /// Ends the publisher. Everything that is held fails.
    fn stop(&self, error: PublishError) {
        let mut state = self.lock();
        state.outbox.fail_all(&error);
        state.stopped = Some(error);
        self.unlock_and_wake(state);
    }

    /// Fails everything that is held. The publisher goes on: what is sent later may be stored.
    fn give_up_all(&self, error: PublishError) {
        let mut state = self.lock();
        state.outbox.fail_all(&error);
        state.refused = Some(error);
        self.unlock_and_wake(state);
    }
}

impl Waiting for ShardPublisher {
    fn waits_for(&self) -> Option<StreamName> {
        let is_waiting = !self.lock().outbox.nothing_in_flight();
        is_waiting.then(|| self.destination.stream.clone())
    }
}

/// Ends the publisher if its task ends too early, with the runtime or by a panic. Nobody else would answer what is held.
struct Task<'a>(&'a ShardPublisher);

impl Drop for Task<'_> {
    fn drop(&mut self) {
        let state = self.0.lock();
        let is_done = state.stopped.is_some() || (state.closing && state.outbox.is_idle());
        drop(state);
        if !is_done {
            self.0.stop(PublishError::Closed);
        }
    }
}

impl State {
    /// Whether a sender may try to send now.
    fn check(&self, has_permit: bool) -> Result<(), NotAccepted> {
        match &self.stopped {
            Some(error) => Err(NotAccepted::Never(error.clone())),
            None if self.closing => Err(NotAccepted::Never(PublishError::Closed)),
            // Otherwise a sender that never pauses would take all the room that others wait for.
            None if !has_permit && self.wait_queue.available_permits() == 0 => Err(NotAccepted::Full),
            None => Ok(()),
        }
    }

    /// When the next batch is given up: one that is held, or one that would begin now.
    fn deadline(&self, now: Instant, delivery_timeout: Duration) -> Instant {
        self.outbox
            .deadline(delivery_timeout)
            .unwrap_or(now + delivery_timeout)
    }

    fn wake_task(&mut self) {
        if let Some(task) = self.task.take() {
            task.wake();
        }
    }

    /// Seals the open batch if it is to leave. If other batches are in flight, the task first lets all other tasks run once: an answer
    /// wakes many senders, and the first of them wakes this task, which would otherwise seal a batch of one record.
    fn seal_gathered(&mut self, cx: &Context<'_>) -> bool {
        let due = self.outbox.is_due();
        if due && !self.yielded && !self.outbox.nothing_in_flight() {
            self.yielded = true;
            cx.waker().wake_by_ref();
            return false;
        }
        self.yielded = false;
        due && self.outbox.seal_due()
    }

    /// Writes what QUIC has room for. Then it seals the open batch if that is to leave, and writes it as well.
    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), StreamEnd> {
        // The rest of a batch goes ahead of everything else, since the broker holds memory for the whole batch already.
        while self.outbox.is_within_frame() {
            if self.write_some(1, cx)?.is_pending() {
                return Ok(());
            }
        }
        if self.moving || self.step_back(cx) {
            return Ok(());
        }
        loop {
            self.write(cx)?;
            if !self.outbox.unwritten().is_empty() || !self.seal_gathered(cx) {
                return Ok(());
            }
        }
    }

    /// Lets all other tasks write first, and returns whether it did: once for those that are within a frame, and by chance once more.
    ///
    /// When there is room on the connection again, QUIC wakes the last of the waiting streams first, and the first to write may take all
    /// the room. Without this, two streams would take turns and the others would get nothing.
    fn step_back(&mut self, cx: &Context<'_>) -> bool {
        if self.outbox.unwritten().is_empty() {
            self.steps_back = None;
            return false;
        }
        let left = self
            .steps_back
            .unwrap_or_else(|| 1 + u8::from(rand::random::<bool>()));
        self.steps_back = left.checked_sub(1);
        if left > 0 {
            cx.waker().wake_by_ref();
        }
        left > 0
    }

    /// Writes what QUIC has room for now, and leaves the rest to the task.
    fn write_now(&mut self) {
        let done = self.write(&mut Context::from_waker(Waker::noop()));
        if done.is_err() || !self.outbox.unwritten().is_empty() {
            self.wake_task();
        }
    }

    /// Writes what QUIC has room for. The task is woken when there is more room.
    fn write(&mut self, cx: &mut Context<'_>) -> Result<(), StreamEnd> {
        if self.stream.is_none() {
            return Err(StreamEnd::Later(None));
        }
        while !self.moving
            && !self.outbox.unwritten().is_empty()
            && self.write_some(usize::MAX, cx)?.is_ready()
        {}
        Ok(())
    }

    /// Writes what QUIC has room for, of this number of frames.
    fn write_some(&mut self, frames: usize, cx: &mut Context<'_>) -> Result<Poll<()>, StreamEnd> {
        let Some(stream) = &mut self.stream else {
            return Err(StreamEnd::Later(None));
        };
        let unwritten = self.outbox.unwritten();
        let frames = frames.min(unwritten.len());
        match stream.poll_write_chunks(cx, &mut unwritten[..frames]) {
            Poll::Pending => Ok(Poll::Pending),
            Poll::Ready(Ok(written)) => {
                self.outbox.written(written.chunks);
                Ok(Poll::Ready(()))
            }
            // The last answers may still be on their way, and say what is stored. The task leaves the stream when it has read them.
            Poll::Ready(Err(WriteError::Stopped(code))) if code_of(code) == ErrorCode::Forbidden => {
                Ok(Poll::Pending)
            }
            Poll::Ready(Err(error)) => {
                self.stream = None;
                Err(match error {
                    WriteError::Stopped(code) => ended_by(code_of(code), 0),
                    WriteError::ConnectionLost(_) | WriteError::ClosedStream => StreamEnd::Reopen,
                })
            }
        }
    }
}
