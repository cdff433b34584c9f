//! What a requester does beyond a publisher: its opening, the writing of its replies, and the wait for them when the broker stops.

use std::{convert::Infallible, pin::pin, time::Duration};

use felix_broker_service::{Phase, RequestError, publish::Replies};
use felix_core::Answer;
use felix_quic::SendStream;
use felix_wire::{Frame, ProducerId};
use futures::future::{BoxFuture, FutureExt as _, OptionFuture};
use tokio::time;

use super::{
    Ending, Grant, Publisher,
    acks::{ENTRY_BYTES, PendingAcks},
};
use crate::{
    connections::{Role, RoleGuard},
    member::DRAIN_INTERVAL,
};

/// A client that sends a request after each reply gets ack and reply in one packet, if the reply comes within this time. That also
/// saves the client's QUIC acknowledgement of the ack.
const MAX_ACK_WAIT: Duration = Duration::from_millis(50);
/// An ack waits for at most the requester's timeout divided by this, because a client leaves a QUIC stream whose ack is overdue.
const ACK_WAIT_DIVISOR: u32 = 8;
/// While replies wait for their requester, this is how often the broker checks whether it is behind.
const BACKLOG_CHECK: Duration = Duration::from_millis(10);

/// The state of a publisher whose records are requests.
pub(super) struct Requests {
    /// How long it waits for each reply.
    timeout: Duration,
    /// The same in all shards of a client's requester.
    producer: ProducerId,
    /// Replies need a send window, as deliveries do.
    _subscribes: RoleGuard,
}

impl Publisher {
    /// Makes the publisher a requester that waits this long for each reply.
    pub(super) fn expect_replies(&mut self, producer: ProducerId, timeout: Duration) {
        self.inner.expect_replies(timeout);
        self.requests = Some(Box::new(Requests {
            timeout,
            producer,
            _subscribes: self.connection.begin(Role::Subscribe),
        }));
    }

    /// Tells the shard whenever this requester is paused or resumed. It is boxed, so that the tasks of other publishers stay small.
    pub(super) fn follow_pauses(&self) -> OptionFuture<BoxFuture<'_, Infallible>> {
        let Some(requests) = &self.requests else {
            return None.into();
        };
        let following = async move {
            let mut is_paused = false;
            loop {
                is_paused = !is_paused;
                self.connection
                    .paused_requesters
                    .until(requests.producer, is_paused)
                    .await;
                self.inner.set_paused(is_paused);
            }
        };
        Some(following.boxed()).into()
    }

    /// Whether this is a requester, and the broker only waits for the replies to its earlier requests.
    pub(super) fn refuses_requests(&self) -> bool {
        self.requests.is_some() && self.inner.context().stopping().has_reached(Phase::Leaving)
    }

    /// Completes when no further reply can come. Those that have come may still have to be written.
    pub(super) async fn replies_have_come(&self) {
        while self.inner.is_owed_replies() {
            time::sleep(DRAIN_INTERVAL).await;
        }
    }

    /// Writes the replies to a requester that sends no more requests, for as long as it reads them.
    pub(super) async fn write_last_replies(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
        grant: &mut Grant,
    ) -> Result<Ending, RequestError> {
        self.flush_acks(send, pending).await?;
        loop {
            let is_last = !self.inner.is_owed_replies();
            self.write_replies(send, pending).await?;
            if is_last {
                return Ok(Ok(()));
            }
            tokio::select! {
                biased;
                refused = grant.revoked() => return Ok(Err(refused)),
                () = send.stopped() => return Ok(Ok(())),
                () = time::sleep(DRAIN_INTERVAL) => {}
            }
        }
    }

    /// Writes the replies that have come, after the acks that gave their requests offsets. Meanwhile no further request is read,
    /// and a requester that is behind is paused.
    pub(super) async fn write_replies(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
    ) -> Result<(), RequestError> {
        let (Some(requests), Some(replies)) = (&self.requests, self.inner.replies()) else {
            return Ok(());
        };
        let mut pause = None;
        let mut writing = pin!(self.drain_replies(send, pending, replies, requests.timeout));
        loop {
            if let Ok(written) = time::timeout(BACKLOG_CHECK, &mut writing).await {
                return written;
            }
            if replies.is_behind() {
                pause.get_or_insert_with(|| self.connection.paused_requesters.pause(requests.producer));
            } else {
                pause = None;
            }
        }
    }

    async fn drain_replies(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
        replies: &Replies,
        timeout: Duration,
    ) -> Result<(), RequestError> {
        while let Some(answers) = replies.begin_write(timeout) {
            self.empty_mailbox(pending);
            let mut bytes = pending.encode(answers.iter().map(frame_bytes).sum());
            for answer in answers {
                match answer {
                    Answer::Reply(reply) => Frame::Reply(reply).encode(&mut bytes),
                    Answer::Shed(shed) => {
                        self.inner
                            .context()
                            .metrics()
                            .observe_shed(shed.from.distance_to(shed.to));
                        Frame::Shed(shed).encode(&mut bytes);
                    }
                }
            }
            if !bytes.is_empty() {
                self.write_chunk(send, bytes.freeze()).await?;
            }
            self.observe_ack_time(pending);
            replies.finish_write();
            pending.let_next_wait(MAX_ACK_WAIT.min(timeout / ACK_WAIT_DIVISOR));
        }
        Ok(())
    }
}

/// About how many bytes the frame of an answer has.
const fn frame_bytes(answer: &Answer) -> usize {
    match answer {
        Answer::Reply(reply) => ENTRY_BYTES + reply.value.len(),
        Answer::Shed(_) => ENTRY_BYTES,
    }
}
