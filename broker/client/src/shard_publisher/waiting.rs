//! The senders that wait for space in a shard's outbox, or in the send window. They take turns with one permit.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{ShardPublisher, State};
use crate::error::PublishError;
use crate::outbox::NotAccepted;

/// How long a sender may leave its turn unused. It is long, because a busy event loop must not change the order of records.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

impl ShardPublisher {
    /// Repeats `attempt` until the outbox has space for what it sends. Senders are served in the order of their arrival.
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
                    // Wake the next sender, which would otherwise wait for an acknowledgement that may never come.
                    self.wake_waiting();
                    return Err(error);
                }
                Err(NotAccepted::Full) => freed.await,
            }
        }
    }

    /// Returns at a moment at which no sender waits.
    pub(super) async fn until_no_sender_waits(&self) {
        while self.lock().wait_queue.available_permits() == 0 {
            drop(self.acquire_permit().await);
        }
    }

    /// Waits for the permit of `wait_queue`. A sender whose semaphore was replaced meanwhile queues again.
    async fn acquire_permit(&self) -> OwnedSemaphorePermit {
        loop {
            let wait_queue = self.lock().wait_queue.clone();
            if let Ok(permit) = wait_queue.acquire_owned().await {
                return permit;
            }
        }
    }

    /// The sender that holds the permit may be a future that is kept without being polled. This lets the others pass it.
    pub(super) async fn skip_unused_turns(&self) -> Infallible {
        loop {
            self.turn_offered.notified().await;
            let Some(since) = self.lock().turn_unused_since else {
                continue;
            };
            tokio::time::sleep_until((since + TURN_TIMEOUT).into()).await;
            let mut state = self.lock();
            if state.turn_unused_since == Some(since) {
                state.requeue_senders();
            }
        }
    }
}

impl State {
    pub(super) fn requeue_senders(&mut self) {
        self.turn_unused_since = None;
        std::mem::replace(&mut self.wait_queue, Arc::new(Semaphore::new(1))).close();
    }

    /// Begins a sender's attempt, if it is its turn.
    #[inline]
    pub(super) fn take_turn(&mut self, has_permit: bool) -> Result<(), NotAccepted> {
        self.check(has_permit)?;
        self.turn_unused_since = None;
        Ok(())
    }
}
