//! The task of a shard's publisher. It opens the publisher at the broker, writes what senders could not write themselves, and
//! reads the acknowledgements. When a QUIC stream ends, it opens the next one.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_quic::WeakSendStream;
use felix_wire::{
    Acks, ErrorCode, ErrorKind, FEATURE_CHANNELS, Frame, FrameKind, Incarnation, MAX_ANSWER_BYTES,
    MAX_FRAME_BYTES, OpenPublish, OpenRequest, Owner, ProducerEpoch, PublishOpened,
};
use futures::future::OptionFuture;
use tokio::sync::oneshot;
use tokio::time::Sleep;

use super::{Outlet, PublisherSet, ShardPublisher, State, Task};
use crate::backoff::Backoff;
use crate::error::{ConnectError, PublishError, is_missing};
use crate::frames::{FrameReader, ReadEnd};
use crate::layout::{CountChange, Layout};
use crate::link::Link;
use crate::outbox::{LINGER_DIVISOR, Next};
use crate::route::{Change, ChangeFuture, OpenError, OpenRoute};

/// Minimum pause after the broker has ended or refused a QUIC stream, before the next one is opened on the same connection.
const REOPEN_PAUSE: Duration = Duration::from_millis(50);

/// While the publisher is not open, the task checks at this interval for new records, and whether the publisher was closed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Is told when a shard's publisher is first open, when the shard's leader turns out to be unavailable, or why it cannot be opened.
pub(super) type OpenedSender = oneshot::Sender<Result<(), PublishError>>;

/// Why the task leaves a QUIC stream, and what it does next.
pub(super) enum StreamEnd {
    /// Open the next one at once: the connection has ended, a new epoch has begun, or there is a better route.
    Reopen,
    /// Open the next one after a pause: the broker has ended or refused this one for now, perhaps with a reason.
    Later(Option<PublishError>),
    /// End: the publisher was closed and everything is answered.
    Done,
    /// End: the stream has grown, and other publishers take over.
    Grown(Box<Layout>),
    /// End: the publisher cannot continue.
    Stopped(PublishError),
}

impl From<ConnectError> for StreamEnd {
    fn from(error: ConnectError) -> Self {
        Self::Stopped(error.into())
    }
}

impl OpenError for StreamEnd {
    fn is_not_leader(&self) -> bool {
        matches!(self, Self::Later(Some(PublishError::Refused { code, .. })) if *code == ErrorCode::NotLeader)
    }
}

/// A QUIC stream or a channel on which a broker has opened the publisher.
struct OpenedStream {
    opened: PublishOpened,
    /// The rate limit that the broker has announced, in bytes a second.
    rate_limit: Option<u64>,
    epoch: ProducerEpoch,
    send: WeakSendStream,
    outlet: Outlet,
    inlet: Inlet,
}

/// What the task reads while the publisher is open.
enum Inlet {
    Own {
        reader: Box<FrameReader>,
        /// When the shard asks for a channel again, if it may get one on this connection.
        moves_at: Option<Instant>,
    },
    /// The task of the shared stream handles the acks, and only reports the end.
    Channel(oneshot::Receiver<StreamEnd>),
}

impl ShardPublisher {
    /// Opens the publisher, at the shard's leader if possible.
    async fn open(self: &Arc<Self>) -> Result<(Inlet, OpenRoute), StreamEnd> {
        if self.lock().must_count_shards {
            self.count_shards().await?;
        }
        let (stream, open_route) = self.route.open(|link| self.open_at(link)).await?;
        self.set_unavailable(None);
        Ok((self.opened(stream)?, open_route))
    }

    /// Asks one broker to open the publisher, and waits for the response. Also returns the leader that the broker has named.
    async fn open_at(self: &Arc<Self>, link: Arc<Link>) -> Result<(OpenedStream, Option<Owner>), StreamEnd> {
        // A broker forwards no channel.
        let is_direct = |leader: Option<&Owner>| leader.is_none_or(|leader| link.leads_to(leader));
        let has_channels = link.welcome.features & FEATURE_CHANNELS != 0;
        let asks_for_channel = has_channels
            && is_direct(self.route.leader().as_ref())
            && self.lock().sharing.wants_channel(Instant::now());
        let channel = OptionFuture::from(asks_for_channel.then(|| self.open_channel(&link)));
        let mut stream = match channel.await.flatten() {
            Some(stream) => stream,
            None => self.open_own_stream(&link).await?,
        };
        let leader = stream.opened.owner.take();
        if let Inlet::Own { moves_at, .. } = &mut stream.inlet
            && has_channels
            && is_direct(leader.as_ref())
        {
            *moves_at = self.lock().sharing.pause(Instant::now());
        }
        Ok((stream, leader))
    }

    fn open_frame(&self) -> OpenPublish {
        let outbox = &self.lock().outbox;
        OpenPublish {
            stream: self.destination.stream.clone(),
            shard: self.destination.shard,
            producer: self.destination.producer,
            epoch: outbox.epoch(),
            sent_before: outbox.has_sent(),
            answered: outbox.answered(),
            shards: self.destination.layout.shards(),
        }
    }

    async fn open_channel(self: &Arc<Self>, link: &Arc<Link>) -> Option<OpenedStream> {
        let publish = self.open_frame();
        let epoch = publish.epoch;
        let opened = self.shared_streams.open(link, self, publish).await?;
        Some(OpenedStream {
            opened: opened.opened,
            rate_limit: None,
            epoch,
            send: opened.send,
            outlet: Outlet::Channel(opened.channel),
            inlet: Inlet::Channel(opened.ended),
        })
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally unexpected"
    )]
    async fn open_own_stream(&self, link: &Link) -> Result<OpenedStream, StreamEnd> {
        let publish = self.open_frame();
        let epoch = publish.epoch;
        let (first, max_frame_bytes) = match self.destination.request_timeout {
            None => (Frame::OpenPublish(publish), MAX_ANSWER_BYTES),
            Some(timeout) => {
                let timeout_ms = u32::try_from(timeout.as_millis().max(1)).unwrap_or(u32::MAX);
                (
                    Frame::OpenRequest(OpenRequest { timeout_ms, publish }),
                    MAX_FRAME_BYTES,
                )
            }
        };
        let (send, recv) = link.open(&first).await.map_err(stream_end)?;
        let mut reader = FrameReader::new(recv, max_frame_bytes);
        let mut answer = reader.next().await.map_err(stream_end)?;
        let mut rate_limit = None;
        if let Frame::RateLimit(limit) = answer {
            rate_limit = limit.bytes_per_second;
            answer = reader.next().await.map_err(stream_end)?;
        }
        match answer {
            Frame::PublishOpened(opened) => Ok(OpenedStream {
                opened,
                rate_limit,
                epoch,
                send: send.downgrade(),
                outlet: Outlet::Own(send),
                inlet: Inlet::Own {
                    reader: Box::new(reader),
                    moves_at: None,
                },
            }),
            Frame::Error(mut error) => {
                if matches!(error.code, ErrorCode::UnknownShard | ErrorCode::ShardsGrown) {
                    self.count_shards().await?;
                    // The brokers disagree about the count, so one of them has yet to learn of a growth.
                    error.code = ErrorCode::NotLeader;
                }
                self.set_unavailable((error.code == ErrorCode::NotLeader).then_some(error.message));
                Err(ended_by(error.code, error.detail))
            }
            other => Err(StreamEnd::Stopped(unexpected(other.kind()))),
        }
    }

    /// Begins to use the QUIC stream on which the broker has opened the publisher, and returns its receive side.
    fn opened(&self, stream: OpenedStream) -> Result<Inlet, StreamEnd> {
        let opened = stream.opened;
        self.change_rate_limit(stream.rate_limit);
        let mut state = self.lock();
        self.check_same_stream(&mut state, opened.incarnation)?;
        state.outbox.restart_pacing(stream.rate_limit.is_some());
        state.adopt_limits((&opened).into());
        match state.outbox.opened(opened.incarnation) {
            Next::Continue if state.outbox.epoch() == stream.epoch => {
                self.tracked.set_open(stream.send);
                state.stream = Some(stream.outlet);
                state.opening_since = None;
                state.moving = false;
                state.moves_when_idle = false;
                Ok(stream.inlet)
            }
            // Batches were given up meanwhile, so the current epoch is no longer the one that this QUIC stream was opened for.
            Next::Continue => Err(StreamEnd::Reopen),
            Next::Reopen | Next::Grown => {
                state.must_count_shards = true;
                Err(StreamEnd::Reopen)
            }
            Next::Stop(error) => Err(StreamEnd::Stopped(error)),
        }
    }

    /// A host has authorized each record for one stream. So its client must not carry them into the next stream of that name.
    fn check_same_stream(&self, state: &mut State, incarnation: Incarnation) -> Result<(), StreamEnd> {
        if self.links.host().is_none() || self.destination.layout.has_incarnation(incarnation) {
            return Ok(());
        }
        // The batches that were sent fail with an unknown outcome.
        state.outbox.opened(incarnation);
        Err(StreamEnd::Stopped(PublishError::Refused {
            code: ErrorCode::StreamEnded,
            detail: 0,
        }))
    }

    /// Checks that the stream has the same shards and partitioner. Otherwise keys belong to other shards.
    async fn count_shards(&self) -> Result<(), StreamEnd> {
        let known = &self.destination.layout;
        let asked = self.links.describe_again(known).await;
        let present = asked.map_err(|error| failed(error.into()))?;
        let mut state = self.lock();
        self.check_same_stream(&mut state, present.metadata.incarnation)?;
        match known.change_to(&present) {
            CountChange::Same if present.partitioner == known.partitioner => {
                state.must_count_shards = false;
                Ok(())
            }
            CountChange::Grown => Err(StreamEnd::Grown(Box::new(present))),
            CountChange::Same | CountChange::Former | CountChange::Unrelated => {
                // This makes the batches that were sent fail with an unknown outcome, because the former incarnation may have
                // stored them.
                state.outbox.opened(present.metadata.incarnation);
                let shards = present.shards();
                Err(StreamEnd::Stopped(PublishError::ShardsChanged { shards }))
            }
        }
    }

    /// Runs until the publisher is closed and everything is answered, until it is retired, or until it cannot continue.
    pub(super) async fn run(self: Arc<Self>, set: Arc<PublisherSet>, mut opened: Option<OpenedSender>) {
        let _task = Task(&self);
        let work = async {
            tokio::select! {
                biased;
                grown = self.keep_open(&mut opened) => {
                    let Some(layout) = grown else { return };
                    let successors = set.grow(layout);
                    self.retire(self.lock(), successors);
                }
                () = self.retire_when_idle(&set) => {}
            }
            report(&mut opened, Ok(()));
            self.begin_bypass().await;
        };
        tokio::select! {
            biased;
            () = work => {}
            never = self.skip_unused_turns() => match never {},
        }
    }

    /// Returns the stream's new layout if it has grown.
    async fn keep_open(self: &Arc<Self>, opened: &mut Option<OpenedSender>) -> Option<Layout> {
        let mut refusals = Backoff::default();
        let mut pause = Duration::ZERO;
        loop {
            let stream_end = match self.open_while_expiring(pause).await {
                Ok((inlet, open_route)) => {
                    report(opened, Ok(()));
                    let before = self.lock().outbox.completed();
                    let stream_end = self.serve(inlet, open_route).await;
                    let state = self.lock();
                    // Reset the backoff only after progress. A broker that opens the publisher but refuses its batches counts as
                    // refusing.
                    if state.outbox.nothing_in_flight() || state.outbox.completed() != before {
                        refusals.reset();
                    }
                    drop(state);
                    stream_end
                }
                Err(stream_end) => stream_end,
            };
            self.leave_stream();
            pause = match stream_end {
                StreamEnd::Reopen => Duration::ZERO,
                // The broker needs the memory of an idle publisher for others. Opening it again would close one of those.
                StreamEnd::Later(Some(PublishError::Refused {
                    code: ErrorCode::Overloaded,
                    ..
                })) if opened.is_none() && !self.is_unavailable() && self.lock().outbox.is_idle() => {
                    self.lock().forget_retention();
                    self.lock().opening_since = None;
                    self.tracked.set_unneeded();
                    self.until_needed().await;
                    self.tracked.set_lost();
                    Duration::ZERO
                }
                StreamEnd::Later(reason) => {
                    if let Some(PublishError::Refused { code, .. }) = &reason {
                        self.lock().outbox.record_refusal(*code);
                    }
                    self.lock().refused = reason;
                    if self.is_unavailable() {
                        report(opened, Ok(()));
                    }
                    let pause = refusals.next_pause();
                    // Cap the pause, so that records which are sent during it get an attempt before they time out.
                    pause.min(self.delivery_timeout / 4).max(REOPEN_PAUSE)
                }
                StreamEnd::Done => return None,
                StreamEnd::Grown(layout) => return Some(*layout),
                // Records fail until the cause has passed, and the publisher continues.
                StreamEnd::Stopped(error) if opened.is_none() && may_pass(&error) => {
                    self.give_up_all(error);
                    tokio::select! {
                        () = self.until_needed() => {}
                        () = self.links.observer().until_retry() => {}
                    }
                    refusals.next_pause().max(REOPEN_PAUSE)
                }
                StreamEnd::Stopped(error) => {
                    report(opened, Err(error.clone()));
                    self.stop(error);
                    return None;
                }
            };
        }
    }

    fn leave_stream(&self) {
        self.tracked.set_lost();
        let mut state = self.lock();
        state.stream = None;
        state.replies.stream_ended();
        self.unlock_and_wake(state);
    }

    /// Waits until a record was sent, or the publisher is closed.
    async fn until_needed(&self) {
        poll_fn(|cx| {
            let mut state = self.lock();
            if state.is_drained() || !state.outbox.is_idle() {
                return Poll::Ready(());
            }
            state.task = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Opens the publisher after a pause. Meanwhile it gives up batches that have timed out.
    async fn open_while_expiring(self: &Arc<Self>, pause: Duration) -> Result<(Inlet, OpenRoute), StreamEnd> {
        let mut opening = pin!(async {
            self.route.pause(pause).await;
            self.open().await
        });
        loop {
            let next = self.expire_late()?;
            tokio::select! {
                opened = &mut opening => return opened,
                () = tokio::time::sleep_until(next.into()) => {}
            }
        }
    }

    /// Gives up batches that have timed out, and seals the open batch when it has accepted records for long enough. Returns when
    /// to call this again.
    fn expire_late(&self) -> Result<Instant, StreamEnd> {
        let now = Instant::now();
        let mut state = self.lock();
        state.opening_since.get_or_insert(now);
        let unavailable = state.unavailable.clone();
        state.outbox.expire(now, self.delivery_timeout, || {
            unavailable.or_else(|| self.links.connect_error())
        });
        if state.is_drained() {
            return Err(StreamEnd::Done);
        }
        let next = state.deadline(now, self.delivery_timeout);
        self.unlock_and_wake(state);
        Ok(next.min(now + POLL_INTERVAL.min(self.delivery_timeout / LINGER_DIVISOR)))
    }

    /// Writes batches and reads acknowledgements until the QUIC stream ends.
    async fn serve(&self, mut inlet: Inlet, open_route: OpenRoute) -> StreamEnd {
        let first = self.lock().deadline(Instant::now(), self.delivery_timeout);
        let mut timer = pin!(tokio::time::sleep_until(first.into()));
        let mut changing = (self.route.change(open_route.clone()), open_route);
        let moves_at = match &inlet {
            Inlet::Own { moves_at, .. } => *moves_at,
            Inlet::Channel(_) => None,
        };
        let serving = poll_fn(|cx| match self.poll_serve(&mut inlet, timer.as_mut(), cx) {
            Poll::Pending => self.poll_change(&mut changing, cx),
            stream_end @ Poll::Ready(_) => stream_end,
        });
        tokio::select! {
            biased;
            stream_end = serving => stream_end,
            never = self.return_to_channel(moves_at) => match never {},
        }
    }

    /// Begins to move when the pause after an eviction is over. A rate limit would end the channel at once, so the next
    /// pause begins instead.
    async fn return_to_channel(&self, mut moves_at: Option<Instant>) -> Infallible {
        while let Some(end) = moves_at.take() {
            tokio::time::sleep_until(end.into()).await;
            let mut state = self.lock();
            if state.throttling.has_limit() {
                moves_at = state.sharing.pause(Instant::now());
            } else {
                state.moving = true;
                state.wake_task();
            }
        }
        std::future::pending().await
    }

    /// Begins to leave the QUIC stream when there is a better route to the shard.
    fn poll_change(&self, changing: &mut (ChangeFuture, OpenRoute), cx: &mut Context<'_>) -> Poll<StreamEnd> {
        let (change, open_route) = changing;
        match ready!(change.as_mut().poll(cx)) {
            // Leave at once, because the former leader may never respond.
            Change::Leader | Change::Failover => Poll::Ready(StreamEnd::Reopen),
            // Wait for the acknowledgements first. Otherwise batches would be sent twice, and a refusal would then leave their
            // outcome unknown.
            Change::Shortcut => {
                open_route.seeks_shortcut = false;
                open_route.replacement = None;
                *change = self.route.change(open_route.clone());
                let mut state = self.lock();
                // A reply may take long, so a requester does not hold back its requests to get there.
                state.moves_when_idle = self.destination.request_timeout.is_some();
                state.moving = !state.moves_when_idle;
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }

    fn poll_serve(
        &self,
        inlet: &mut Inlet,
        mut timer: Pin<&mut Sleep>,
        cx: &mut Context<'_>,
    ) -> Poll<StreamEnd> {
        if let Inlet::Own { reader, .. } = inlet
            && let read @ Poll::Ready(_) = self.poll_acks(reader, cx)
        {
            return read;
        }
        let mut state = self.lock();
        // This is polled under the lock, because the channel is ended and taken out of the state under it.
        if let Inlet::Channel(ended) = inlet
            && let Poll::Ready(stream_end) = Pin::new(ended).poll(cx)
        {
            return Poll::Ready(stream_end.unwrap_or_else(|_| {
                state.sharing.pause(Instant::now());
                StreamEnd::Reopen
            }));
        }
        if self.poll_expired(&mut state, timer.as_mut(), cx) {
            drop(state);
            self.wake_waiting();
            return Poll::Ready(StreamEnd::Reopen);
        }
        state.timer = Some((timer.deadline().into_std(), self.delivery_timeout));
        if let Err(stream_end) = state.advance(cx) {
            return Poll::Ready(stream_end);
        }
        if state.is_drained() {
            if let Some(Outlet::Own(stream)) = &mut state.stream {
                stream.finish();
            }
            return Poll::Ready(StreamEnd::Done);
        }
        let is_idle = state.moves_when_idle && state.outbox.nothing_in_flight() && state.replies.is_idle();
        if is_idle || (state.moving && state.outbox.all_written_is_answered()) {
            // Senders must not write to this QUIC stream any more.
            state.stream = None;
            return Poll::Ready(StreamEnd::Reopen);
        }
        match &mut state.task {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    /// Gives up batches that have timed out, and sets the timer to the next deadline. Returns whether the QUIC stream must be
    /// left.
    fn poll_expired(&self, state: &mut State, mut timer: Pin<&mut Sleep>, cx: &mut Context<'_>) -> bool {
        // An open batch that began after the timer was set may have an earlier deadline.
        if let Some(next) = state.outbox.deadline(self.delivery_timeout)
            && timer.deadline() > next.into()
        {
            timer.as_mut().reset(next.into());
        }
        while timer.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let throttled = state.throttling.throttled(now);
            let reason =
                || throttled.map(|limit| format!("the stream limits each shard to {limit} bytes a second"));
            if state.outbox.expire(now, self.delivery_timeout, reason) {
                // Later batches belong to the next epoch, which this QUIC stream was not opened for.
                state.stream = None;
                return true;
            }
            let next = state.deadline(now, self.delivery_timeout);
            timer
                .as_mut()
                .reset(next.max(now + Duration::from_millis(1)).into());
        }
        false
    }

    /// Handles all acknowledgements that have arrived.
    fn poll_acks(&self, reader: &mut FrameReader, cx: &mut Context<'_>) -> Poll<StreamEnd> {
        loop {
            let (kind, body) = match reader.poll(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(end)) => return Poll::Ready(stream_end(end)),
                Poll::Ready(Ok(frame)) => frame,
            };
            match self.handle_frame(kind, body) {
                Next::Continue => {}
                next @ (Next::Reopen | Next::Grown | Next::Stop(_)) => {
                    if let Some(end) = self.lock().end_after(next) {
                        return Poll::Ready(end);
                    }
                }
            }
        }
    }

    /// Gives acks to the outbox. The caller has to leave the QUIC stream unless that continues, and to wake those who wait.
    pub(super) fn apply_acks(&self, state: &mut State, acks: Acks) -> Next {
        let mut next = Next::Continue;
        let completed = state.outbox.completed();
        let held = state.outbox.held_bytes();
        let oldest = state.outbox.oldest_since();
        for entry in acks.into_entries() {
            next = state.outbox.answer(entry);
            if !matches!(next, Next::Continue) {
                break;
            }
        }
        if let Some(since) = oldest {
            self.window.acknowledge(held - state.outbox.held_bytes(), since);
        }
        if state.outbox.completed() > completed {
            self.record_progress(state);
        }
        next
    }

    fn handle_frame(&self, kind: FrameKind, body: Bytes) -> Next {
        match Frame::decode(kind, body) {
            Ok(Frame::Acks(acks)) => {
                let mut state = self.lock();
                let next = self.apply_acks(&mut state, acks);
                if !matches!(next, Next::Continue) {
                    state.stream = None;
                }
                self.unlock_and_wake(state);
                next
            }
            Ok(Frame::Throttled(throttled)) => {
                self.record_throttled(throttled.bytes_per_second);
                Next::Continue
            }
            Ok(Frame::RateLimit(limit)) => {
                self.change_rate_limit(limit.bytes_per_second);
                Next::Continue
            }
            Ok(Frame::Skipped(skipped)) => self.handle_skipped(skipped),
            Ok(Frame::Reserved) => self.handle_reserved(),
            Ok(Frame::Reply(reply)) if self.destination.request_timeout.is_some() => {
                self.lock().replies.reply(reply);
                Next::Continue
            }
            Ok(Frame::Shed(shed)) => {
                self.lock().replies.shed(shed);
                Next::Continue
            }
            Ok(Frame::Error(error)) if error.code == ErrorCode::Forbidden => {
                tracing::warn!(reason = error.message, "the publisher has lost its right");
                let mut state = self.lock();
                state.stream = None;
                state.outbox.revoked()
            }
            Ok(Frame::Error(error)) if error.code == ErrorCode::ShardsGrown => {
                let mut state = self.lock();
                state.stream = None;
                state.outbox.ended_by_growth()
            }
            Ok(Frame::Error(error)) => match ended_by(error.code, error.detail) {
                StreamEnd::Stopped(error) => Next::Stop(error),
                StreamEnd::Reopen | StreamEnd::Later(_) | StreamEnd::Done | StreamEnd::Grown(_) => {
                    let mut state = self.lock();
                    state.outbox.record_refusal(error.code);
                    if error.code == ErrorCode::StreamEnded {
                        state.forget_retention();
                    }
                    Next::Reopen
                }
            },
            Ok(other) => Next::Stop(unexpected(other.kind())),
            Err(error) => Next::Stop(protocol(error.to_string())),
        }
    }
}

impl State {
    /// How the QUIC stream ends after this answer of the outbox, if it does.
    pub(super) fn end_after(&mut self, next: Next) -> Option<StreamEnd> {
        match next {
            Next::Continue => None,
            Next::Reopen => Some(StreamEnd::Later(None)),
            Next::Grown => {
                self.must_count_shards = true;
                self.replies.discarded();
                Some(StreamEnd::Later(None))
            }
            Next::Stop(error) => Some(StreamEnd::Stopped(error)),
        }
    }
}

fn report(opened: &mut Option<OpenedSender>, outcome: Result<(), PublishError>) {
    if let Some(opened) = opened.take() {
        // The caller may have stopped waiting.
        opened.send(outcome).ok();
    }
}

/// What the publisher does when the receive side of its QUIC stream has ended.
fn stream_end(end: ReadEnd) -> StreamEnd {
    match end {
        ReadEnd::Reset(code) => ended_by(code, 0),
        ReadEnd::Finished => StreamEnd::Later(None),
        ReadEnd::Lost(_) => StreamEnd::Reopen,
        ReadEnd::Broken(error) => StreamEnd::Stopped(protocol(error.to_string())),
    }
}

/// What the publisher does about an error code from the broker.
pub(super) fn ended_by(code: ErrorCode, detail: u64) -> StreamEnd {
    failed(PublishError::Refused { code, detail })
}

/// Whether the stream or its access rule was deleted and may come back, or an upgrade is not finalized yet.
fn may_pass(error: &PublishError) -> bool {
    matches!(error, PublishError::Refused { code, .. } if is_missing(*code) || *code == ErrorCode::UpgradeInProgress)
}

/// Transient errors lead to another attempt. The others are final.
fn failed(error: PublishError) -> StreamEnd {
    match error.kind() {
        ErrorKind::Retry | ErrorKind::Unknown => StreamEnd::Later(Some(error)),
        ErrorKind::DoNotRetry => StreamEnd::Stopped(error),
    }
}

fn unexpected(kind: FrameKind) -> PublishError {
    protocol(format!("{kind:?} in answer to a publisher"))
}

fn protocol(reason: String) -> PublishError {
    ConnectError::Protocol { reason }.into()
}
