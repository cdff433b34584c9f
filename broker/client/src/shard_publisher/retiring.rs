//! What a shard's publisher does when its stream has grown. It *retires*: it hands its records to the publishers for the new count,
//! and refuses further ones with `ShardsGrown`, so that senders go there too.
//!
//! Both happen under its lock, so no record passes an earlier one of its key. The successors' locks are taken under that lock.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

use felix_wire::BatchBuilder;

use super::{PublisherSet, ShardPublisher, State};
use crate::ack::Ack;
use crate::error::PublishError;
use crate::outbox::{NotAccepted, Unsent};

impl ShardPublisher {
    /// Prepares a new publisher to take over from an earlier one.
    pub(super) fn begin_inheriting(&self, earlier: &Self) {
        if let Some(limits) = earlier.limits() {
            self.assume_limits(limits);
        }
        // An added shard takes no records while its parent is unavailable, so records without a key avoid it too.
        let unavailable = earlier.lock().unavailable.clone();
        self.set_unavailable(unavailable);
        let unreported = earlier.unreported();
        let mut state = self.lock();
        state.outbox.share_unreported(unreported);
        state.may_inherit = true;
    }

    pub(super) fn end_inheriting(&self) {
        let mut state = self.lock();
        state.may_inherit = false;
        state.wake_task();
    }

    /// Takes a batch of an earlier publisher. Returns it if this one is retired too.
    pub(super) fn inherit(&self, unsent: Unsent) -> Option<Unsent> {
        let mut state = self.lock();
        if state.retired_for.is_some() {
            return Some(unsent);
        }
        match &state.stopped {
            Some(error) => unsent.fail(error.clone()),
            None => state.outbox.adopt(unsent),
        }
        state.wake_task();
        None
    }

    /// Retires once another shard has found the growth, and the outbox is empty. The broker tells only a publisher that sends.
    pub(super) async fn retire_when_idle(&self, set: &PublisherSet) {
        let successors = set.until_grown().await;
        loop {
            self.until_completed(self.begin_flush()).await;
            let state = self.lock();
            if state.outbox.is_idle() {
                return self.retire(state, successors);
            }
        }
    }

    pub(super) fn retire(&self, mut state: MutexGuard<'_, State>, successors: &PublisherSet) {
        state.stream = None;
        state.retired_for = Some(successors.count());
        for unsent in state.outbox.take_unsent() {
            if self.destination.request_timeout.is_some() {
                // A reply comes on the QUIC stream of its request, so the requester sends the request again itself.
                unsent.fail(PublishError::grown(successors.count()));
            } else {
                successors.inherit(unsent);
            }
        }
        state.replies.stream_ended();
        self.tracked.set_unneeded();
        self.unlock_and_wake(state);
    }

    /// Hands on a batch that the program had begun before this publisher retired.
    pub(crate) fn forward_batch(
        &self,
        batch: &mut Option<BatchBuilder>,
        successors: &PublisherSet,
    ) -> Result<Ack, NotAccepted> {
        let mut state = self.lock();
        if state.closing {
            return Err(NotAccepted::Never(PublishError::Closed));
        }
        let ack = state.send_batch(batch)?;
        self.retire(state, successors);
        Ok(ack)
    }

    /// Lets senders skip this retired publisher, once they can no longer pass a sender that waits here.
    pub(super) async fn begin_bypass(&self) {
        self.until_no_sender_waits().await;
        self.is_bypassed.store(true, Ordering::Release);
    }

    pub(crate) fn is_bypassed(&self) -> bool {
        self.is_bypassed.load(Ordering::Acquire)
    }
}
