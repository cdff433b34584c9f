//! [`Replies`]: the requests of one shard that wait for their replies. A request's ack gives it its offset, and the reply names that
//! offset. It is pure.

use std::collections::VecDeque;

use bytes::Bytes;
use felix_wire::{ErrorCode, Reply, Shed};
use tokio::sync::oneshot;

use crate::ack::Ack;
use crate::error::PublishError;

/// Receives the reply to a request, or the reason why there is none. `None` means that a growth has discarded the request.
pub(crate) type PendingReply = oneshot::Receiver<Result<Option<Bytes>, PublishError>>;
type Caller = oneshot::Sender<Result<Option<Bytes>, PublishError>>;

/// The requests of one shard that wait for their replies.
#[derive(Default)]
pub(super) struct Replies {
    /// The requests without an ack, in the order in which their acks arrive.
    unacknowledged: VecDeque<(Ack, Caller)>,
    /// The acknowledged requests with their offsets, which rise.
    acknowledged: VecDeque<(u64, Caller)>,
    /// The code of the latest refusal, if it also applies to the requests behind the refused one.
    cause: Option<ErrorCode>,
}

impl Replies {
    /// Adds the request that was last put into the outbox.
    pub(super) fn add(&mut self, ack: Ack) -> PendingReply {
        let (caller, reply) = oneshot::channel();
        self.unacknowledged.push_back((ack, caller));
        reply
    }

    /// Takes the acks and failures that have arrived.
    pub(super) fn advance(&mut self) {
        while let Some(outcome) = self.unacknowledged.front().and_then(|(ack, _)| ack.try_take())
            && let Some((_, caller)) = self.unacknowledged.pop_front()
        {
            match outcome {
                Ok(receipt) => {
                    self.cause = None;
                    // Scanning only before the queue grows keeps the cost for each request constant.
                    if self.acknowledged.len() == self.acknowledged.capacity() {
                        self.acknowledged.retain(|(_, caller)| !caller.is_closed());
                        self.acknowledged.reserve(self.acknowledged.len());
                    }
                    self.acknowledged.push_back((receipt.offset, caller));
                }
                Err(error) => drop(caller.send(Err(self.cause_of(error)))),
            }
        }
    }

    /// The broker refuses the batches behind a refused one for their sequence. Their callers get the actual cause.
    fn cause_of(&mut self, error: PublishError) -> PublishError {
        if let PublishError::TimedOut { waited } = error {
            return PublishError::NoReply { waited };
        }
        let is_refused = |with| matches!(error, PublishError::Refused { code, .. } if code == with);
        if is_refused(ErrorCode::SequenceGap)
            && let Some(code) = self.cause
        {
            return PublishError::Refused { code, detail: 0 };
        }
        let causes = [
            ErrorCode::NoResponders,
            ErrorCode::Overloaded,
            ErrorCode::ShuttingDown,
        ];
        self.cause = causes.into_iter().find(|code| is_refused(*code));
        error
    }

    /// Passes a reply to its caller, if that still waits.
    pub(super) fn reply(&mut self, reply: Reply) {
        let index = self
            .acknowledged
            .binary_search_by_key(&reply.offset.0, |(offset, _)| *offset);
        if let Some((_, caller)) = index.ok().and_then(|index| self.acknowledged.remove(index)) {
            caller.send(Ok(Some(reply.value))).ok();
        }
    }

    /// Fails the requests that the shard has dropped.
    pub(super) fn shed(&mut self, shed: Shed) {
        let index_of = |end: u64| self.acknowledged.partition_point(|(offset, _)| *offset < end);
        let from = index_of(shed.from.0);
        let to = index_of(shed.to.0);
        for (_, caller) in self.acknowledged.drain(from..to.max(from)) {
            caller.send(Err(PublishError::RespondersOverloaded)).ok();
        }
    }

    /// Fails the acknowledged requests, because their replies could only have come on the QUIC stream that has ended.
    pub(super) fn stream_ended(&mut self) {
        self.advance();
        for (_, caller) in self.acknowledged.drain(..) {
            caller.send(Err(PublishError::ReplyLost)).ok();
        }
    }

    /// Tells the callers of the acknowledged requests that a growth has discarded them.
    pub(super) fn discarded(&mut self) {
        self.advance();
        for (_, caller) in self.acknowledged.drain(..) {
            caller.send(Ok(None)).ok();
        }
    }

    /// Whether no caller waits for a reply to an acknowledged request.
    pub(super) fn is_idle(&self) -> bool {
        self.acknowledged
            .iter()
            .rev()
            .all(|(_, caller)| caller.is_closed())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use felix_wire::{ErrorKind, Offset, Reached};

    use super::*;
    use crate::ack::BatchAck;

    fn batch<const N: usize>(replies: &mut Replies) -> (Arc<BatchAck>, [PendingReply; N]) {
        let batch = BatchAck::new(None, 0, Arc::default());
        let pending = std::array::from_fn(|index| replies.add(Ack::new(batch.clone(), index as u32, 1)));
        (batch, pending)
    }

    fn reply(offset: u64) -> Reply {
        Reply {
            offset: Offset(offset),
            value: offset.to_string().into(),
        }
    }

    #[test]
    fn replies_find_their_requests_in_any_order_until_the_stream_ends() {
        let mut replies = Replies::default();
        let (batch, [mut first, mut second, mut third]) = batch(&mut replies);
        batch.stored(Offset(7), Reached::InMemory);
        replies.advance();
        for offset in [9, 3, 7, 9] {
            replies.reply(reply(offset));
        }
        assert_eq!(first.try_recv().unwrap().unwrap().unwrap(), "7");
        assert_eq!(third.try_recv().unwrap().unwrap().unwrap(), "9");
        assert!(second.try_recv().is_err() && !replies.is_idle());
        replies.stream_ended();
        assert_eq!(second.try_recv().unwrap().unwrap_err().kind(), ErrorKind::Unknown);
        assert!(replies.is_idle());
    }

    #[test]
    fn shed_requests_may_be_retried_and_the_others_wait_on() {
        let mut replies = Replies::default();
        let (batch, pending) = batch::<4>(&mut replies);
        batch.stored(Offset(7), Reached::InMemory);
        replies.advance();
        for (from, to) in [(11, 7), (8, 10)] {
            let from = Offset(from);
            let to = Offset(to);
            replies.shed(Shed { from, to });
        }
        let kinds = pending.map(|mut reply| reply.try_recv().ok().map(|reply| reply.unwrap_err().kind()));
        assert_eq!(
            kinds,
            [None, Some(ErrorKind::Retry), Some(ErrorKind::Retry), None]
        );
    }

    #[test]
    fn requests_behind_a_refused_one_learn_the_cause() {
        let mut replies = Replies::default();
        for code in [ErrorCode::NoResponders, ErrorCode::SequenceGap] {
            let (batch, [mut pending]) = batch(&mut replies);
            batch.failed(PublishError::Refused { code, detail: 0 }, 1);
            replies.advance();
            let error = pending.try_recv().unwrap().unwrap_err();
            assert!(matches!(error, PublishError::Refused { code, .. } if code == ErrorCode::NoResponders));
        }
    }

    #[test]
    fn abandoned_requests_are_forgotten() {
        let mut replies = Replies::default();
        for offset in 0..1000 {
            let (batch, [_abandoned]) = batch(&mut replies);
            batch.stored(Offset(offset), Reached::InMemory);
            replies.advance();
        }
        assert!(replies.acknowledged.len() < 20 && replies.is_idle());
    }
}
