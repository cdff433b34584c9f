//! The task of a shard's publisher: it opens the publisher at the broker, writes what senders could not write themselves, and takes
//! the answers. When a stream ends, it opens the next one.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_quic::SendStream;
use felix_wire::{
    ErrorCode, ErrorKind, Frame, FrameKind, MAX_ANSWER_BYTES, OpenPublish, Owner, ProducerEpoch,
    PublishOpened,
};
use tokio::time::Sleep;

use super::{ShardPublisher, State, Task};
use crate::backoff::Backoff;
use crate::error::{ConnectError, PublishError, is_missing};
use crate::frames::{FrameReader, ReadEnd};
use crate::link::Link;
use crate::outbox::{GATHERING, Next};
use crate::route::{Change, Changing, Way};

/// Shortest pause after the broker has ended or refused a stream, before the next one is opened on the same connection.
const REOPEN_PAUSE: Duration = Duration::from_millis(50);

/// While the publisher is not open, the task looks this often what has been sent, and whether the publisher was closed.
const LOOK: Duration = Duration::from_secs(1);

/// Why the task leaves a stream, and what it does then.
pub(super) enum Left {
    /// Opens the next one at once: the connection has ended, a new epoch has begun, or there is a better way.
    Reopen,
    /// Opens the next one after a pause: the broker has ended or refused this one for now, and may have said why.
    Later(Option<PublishError>),
    /// Ends: the publisher was closed and everything is answered.
    Done,
    /// Ends: the publisher cannot go on.
    Stopped(PublishError),
}

impl From<ConnectError> for Left {
    fn from(error: ConnectError) -> Self {
        Self::Stopped(error.into())
    }
}

/// A stream on which a broker has opened the publisher.
struct Answered {
    opened: PublishOpened,
    epoch: ProducerEpoch,
    send: SendStream,
    reader: FrameReader,
}

impl ShardPublisher {
    /// Opens the publisher, if possible at the shard's owner.
    async fn open(&self) -> Result<(FrameReader, Option<Way>), Left> {
        if self.lock().made_anew {
            self.count_shards().await?;
        }
        let (answered, way) = self.route.open(|link| self.open_at(link)).await?;
        self.set_away(None);
        self.opened(&answered.opened, answered.epoch, answered.send)?;
        Ok((answered.reader, way))
    }

    /// Asks one broker to open the publisher, and waits for the answer.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally out of place"
    )]
    async fn open_at(&self, link: Arc<Link>) -> Result<(Answered, Option<Owner>), Left> {
        let (epoch, sent_before) = {
            let state = self.lock();
            (state.outbox.epoch(), state.outbox.has_sent())
        };
        let first = Frame::OpenPublish(OpenPublish {
            stream: self.destination.stream.clone(),
            shard: self.destination.shard,
            producer: self.destination.producer,
            epoch,
            sent_before,
        });
        let (send, recv) = link.open(&first).await.map_err(left)?;
        let mut reader = FrameReader::new(recv, MAX_ANSWER_BYTES);
        match reader.next().await.map_err(left)? {
            Frame::PublishOpened(mut opened) => {
                let owner = opened.owner.take();
                Ok((
                    Answered {
                        opened,
                        epoch,
                        send,
                        reader,
                    },
                    owner,
                ))
            }
            Frame::Error(error) => {
                if error.code == ErrorCode::UnknownShard {
                    self.count_shards().await?;
                }
                self.set_away((error.code == ErrorCode::NotLeader).then_some(error.message));
                Err(ended_by(error.code, error.detail))
            }
            other => Err(Left::Stopped(unexpected(other.kind()))),
        }
    }

    /// Takes the stream on which the broker has opened the publisher for `epoch`.
    fn opened(&self, opened: &PublishOpened, epoch: ProducerEpoch, stream: SendStream) -> Result<(), Left> {
        let mut state = self.lock();
        state
            .outbox
            .adopt_limits(opened.max_batch_bytes, opened.max_record_bytes);
        state.sizes = Some((opened.max_batch_bytes, opened.max_record_bytes));
        match state.outbox.opened(opened.incarnation) {
            Next::Continue if state.outbox.epoch() == epoch => {
                state.stream = Some(stream);
                state.moving = false;
                Ok(())
            }
            // Batches were given up meanwhile, which has begun another epoch than the one that this stream is for.
            Next::Continue => Err(Left::Reopen),
            Next::Reopen => {
                state.made_anew = true;
                Err(Left::Reopen)
            }
            Next::Stop(error) => Err(Left::Stopped(error)),
        }
    }

    /// Checks that a stream that was created again has as many shards as before. Otherwise keys belong to other shards.
    async fn count_shards(&self) -> Result<(), Left> {
        let asked = self.links.metadata(&self.destination.stream).await;
        let metadata = asked.map_err(|error| failed(error.into()))?;
        let shards = metadata.shards;
        let mut state = self.lock();
        if shards != self.destination.shards {
            // This lets batches that were sent fail as unknown: the former life may have stored them.
            state.outbox.opened(metadata.incarnation);
            return Err(Left::Stopped(PublishError::ShardsChanged { shards }));
        }
        state.made_anew = false;
        Ok(())
    }

    /// Runs until the publisher is closed and everything is answered, or until it cannot go on. `opened` is called once: when the
    /// publisher is open for the first time or the shard's owner is found to be away, or with the reason why it cannot be opened.
    pub(crate) async fn run(self: Arc<Self>, opened: impl FnOnce(Result<(), PublishError>)) {
        let _task = Task(&self);
        let mut opened = Some(opened);
        let mut refusals = Backoff::default();
        let mut pause = Duration::ZERO;
        loop {
            let left = match self.open_within_patience(pause).await {
                Ok((reader, way)) => {
                    if let Some(opened) = opened.take() {
                        opened(Ok(()));
                    }
                    let before = self.lock().outbox.settled();
                    let left = self.serve(reader, way).await;
                    let state = self.lock();
                    // A broker that opens the publisher but refuses its batches counts as one that refuses.
                    if state.outbox.nothing_in_flight() || state.outbox.settled() != before {
                        refusals.reset();
                    }
                    drop(state);
                    left
                }
                Err(left) => left,
            };
            self.lock().stream = None;
            self.wake_waiting();
            pause = match left {
                Left::Reopen => Duration::ZERO,
                Left::Later(reason) => {
                    if let Some(PublishError::Refused { code, .. }) = &reason {
                        self.lock().outbox.note_refusal(*code);
                    }
                    self.lock().refused = reason;
                    if let Some(opened) = opened.take_if(|_| self.is_away()) {
                        opened(Ok(()));
                    }
                    let pause = refusals.next_pause(rand::random());
                    // Records that are sent during the pause must have a chance before their time is over.
                    pause.min(self.patience / 4).max(REOPEN_PAUSE)
                }
                Left::Done => return,
                // The stream or its rule was deleted and may come back. What is sent until then fails, and the publisher goes on.
                Left::Stopped(error @ PublishError::Refused { code, .. })
                    if opened.is_none() && is_missing(code) =>
                {
                    self.give_up_all(error);
                    self.until_needed().await;
                    refusals.next_pause(rand::random()).max(REOPEN_PAUSE)
                }
                Left::Stopped(error) => {
                    if let Some(opened) = opened.take() {
                        opened(Err(error.clone()));
                    }
                    return self.stop(error);
                }
            };
        }
    }

    /// Waits until something was sent, or the publisher is closed.
    async fn until_needed(&self) {
        poll_fn(|cx| {
            let mut state = self.lock();
            if state.closing || !state.outbox.is_idle() {
                return Poll::Ready(());
            }
            state.task = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Opens the publisher after a pause. Meanwhile it gives up batches that have waited too long.
    async fn open_within_patience(&self, pause: Duration) -> Result<(FrameReader, Option<Way>), Left> {
        let mut opening = pin!(async {
            self.route.pause(pause).await;
            self.open().await
        });
        loop {
            let next = self.give_up_late()?;
            tokio::select! {
                reader = &mut opening => return reader,
                () = tokio::time::sleep_until(next.into()) => {}
            }
        }
    }

    /// Gives up batches that have waited too long, and seals the open batch when it has taken records for long enough. Returns when to
    /// do so again.
    fn give_up_late(&self) -> Result<Instant, Left> {
        let now = Instant::now();
        let mut state = self.lock();
        let away = state.away.clone();
        state
            .outbox
            .expire(now, self.patience, || away.or_else(|| self.links.trouble()));
        if state.closing && state.outbox.is_idle() {
            return Err(Left::Done);
        }
        let next = state.deadline(now, self.patience);
        self.unlock_and_wake(state);
        Ok(next.min(now + LOOK.min(self.patience / GATHERING)))
    }

    /// Writes batches and takes answers until the stream ends.
    async fn serve(&self, mut reader: FrameReader, way: Option<Way>) -> Left {
        let first = self.lock().deadline(Instant::now(), self.patience);
        let mut alarm = pin!(tokio::time::sleep_until(first.into()));
        let mut changing = way.map(|way| (self.route.change(way.clone()), way));
        poll_fn(|cx| match self.poll_serve(&mut reader, alarm.as_mut(), cx) {
            Poll::Pending => self.poll_change(&mut changing, cx),
            left @ Poll::Ready(_) => left,
        })
        .await
    }

    /// Begins to leave the stream when there is a better way to the shard.
    fn poll_change(&self, changing: &mut Option<(Changing, Way)>, cx: &mut Context<'_>) -> Poll<Left> {
        let Some((change, way)) = changing else {
            return Poll::Pending;
        };
        match ready!(change.as_mut().poll(cx)) {
            // The former owner may never answer.
            Change::Owner | Change::Failover => Poll::Ready(Left::Reopen),
            // Waiting for the answers spares sending batches twice, after which a refusal would leave their outcome unknown.
            Change::Shortcut => {
                way.seeks_shortcut = false;
                *change = self.route.change(way.clone());
                self.lock().moving = true;
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }

    fn poll_serve(
        &self,
        reader: &mut FrameReader,
        alarm: Pin<&mut Sleep>,
        cx: &mut Context<'_>,
    ) -> Poll<Left> {
        let read = self.poll_answers(reader, cx);
        if read.is_ready() {
            return read;
        }
        let mut state = self.lock();
        if self.poll_expired(&mut state, alarm, cx) {
            drop(state);
            self.wake_waiting();
            return Poll::Ready(Left::Reopen);
        }
        if let Err(left) = state.advance(cx) {
            return Poll::Ready(left);
        }
        if state.closing && state.outbox.is_idle() {
            if let Some(stream) = &mut state.stream {
                stream.finish();
            }
            return Poll::Ready(Left::Done);
        }
        if state.moving && state.outbox.all_written_is_answered() {
            return Poll::Ready(Left::Reopen);
        }
        match &mut state.task {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    /// Gives up batches whose time is over, and sets the alarm to the next deadline. Returns whether the stream must be left.
    fn poll_expired(&self, state: &mut State, mut alarm: Pin<&mut Sleep>, cx: &mut Context<'_>) -> bool {
        // An open batch that began after the alarm was set may have an earlier deadline.
        if let Some(next) = state.outbox.deadline(self.patience)
            && alarm.deadline() > next.into()
        {
            alarm.as_mut().reset(next.into());
        }
        while alarm.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            if state.outbox.expire(now, self.patience, || None) {
                // Later batches belong to the next epoch, and this stream is not for that.
                state.stream = None;
                return true;
            }
            let next = state.deadline(now, self.patience);
            alarm
                .as_mut()
                .reset(next.max(now + Duration::from_millis(1)).into());
        }
        false
    }

    /// Takes all answers that have arrived.
    fn poll_answers(&self, reader: &mut FrameReader, cx: &mut Context<'_>) -> Poll<Left> {
        loop {
            let (kind, body) = match reader.poll(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(end)) => return Poll::Ready(left(end)),
                Poll::Ready(Ok(frame)) => frame,
            };
            match self.take_answer(kind, body) {
                Next::Continue => {}
                Next::Reopen => return Poll::Ready(Left::Later(None)),
                Next::Stop(error) => return Poll::Ready(Left::Stopped(error)),
            }
        }
    }

    fn take_answer(&self, kind: FrameKind, body: Bytes) -> Next {
        match Frame::decode(kind, body) {
            Ok(Frame::Acks(acks)) => {
                let mut state = self.lock();
                let mut next = Next::Continue;
                for entry in acks.into_entries() {
                    next = state.outbox.answer(entry);
                    if !matches!(next, Next::Continue) {
                        state.stream = None;
                        break;
                    }
                }
                self.unlock_and_wake(state);
                next
            }
            Ok(Frame::Error(error)) if error.code == ErrorCode::Forbidden => {
                tracing::warn!(reason = error.message, "the publisher has lost its right");
                let mut state = self.lock();
                state.stream = None;
                state.outbox.revoked()
            }
            Ok(Frame::Error(error)) => match ended_by(error.code, error.detail) {
                Left::Stopped(error) => Next::Stop(error),
                Left::Reopen | Left::Later(_) | Left::Done => {
                    self.lock().outbox.note_refusal(error.code);
                    Next::Reopen
                }
            },
            Ok(other) => Next::Stop(unexpected(other.kind())),
            Err(error) => Next::Stop(protocol(error.to_string())),
        }
    }
}

/// What the publisher does when there are no more answers on a stream.
fn left(end: ReadEnd) -> Left {
    match end {
        ReadEnd::Reset(code) => ended_by(code, 0),
        ReadEnd::Finished => Left::Later(None),
        ReadEnd::Lost(_) => Left::Reopen,
        ReadEnd::Broken(error) => Left::Stopped(protocol(error.to_string())),
    }
}

/// What the publisher does about an error code of the broker.
pub(super) fn ended_by(code: ErrorCode, detail: u64) -> Left {
    failed(PublishError::Refused { code, detail })
}

/// Errors that may pass lead to another attempt. The others are final.
fn failed(error: PublishError) -> Left {
    match error.kind() {
        ErrorKind::Retry | ErrorKind::Unknown => Left::Later(Some(error)),
        ErrorKind::DoNotRetry => Left::Stopped(error),
    }
}

fn unexpected(kind: FrameKind) -> PublishError {
    protocol(format!("{kind:?} in answer to a publisher"))
}

fn protocol(reason: String) -> PublishError {
    ConnectError::Protocol { reason }.into()
}
