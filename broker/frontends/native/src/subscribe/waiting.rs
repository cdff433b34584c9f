//! The steps of a subscription that waits for an open transaction.

use std::{future::pending, pin::Pin};

use felix_broker_service::RequestError;
use felix_core::WaitNotices;
use felix_quic::SendStream;
use felix_wire::Frame;
use tokio::time::{Sleep, sleep};

use super::Subscription;
use crate::refusal::encode;

/// What a subscription keeps while it waits.
pub(super) struct TransactionWait {
    notices: WaitNotices,
    /// The bytes of the deliveries so far. The client takes a further one for the end of the wait.
    sent: u64,
    timer: Pin<Box<Sleep>>,
}

/// Completes when the next notice is due.
pub(super) async fn notice_due(wait: &mut Option<Box<TransactionWait>>) {
    match wait {
        Some(wait) => wait.timer.as_mut().await,
        None => pending().await,
    }
}

impl Subscription<'_> {
    /// Tells a subscriber for which nothing can be read whether a transaction is the reason.
    pub(super) async fn report_wait(
        &mut self,
        wait: &mut Option<Box<TransactionWait>>,
        send: &mut SendStream,
    ) -> Result<(), RequestError> {
        let awaited = self
            .inner
            .awaited_transaction()
            .filter(|_| self.credit_left() > 0);
        let now = self.context.clock().now();
        let former = wait.take().filter(|former| former.sent == self.sent);
        let mut notices = former.map(|former| former.notices).unwrap_or_default();
        let due = notices.take_due(awaited, now);
        *wait = awaited.map(|awaited| {
            Box::new(TransactionWait {
                notices,
                sent: self.sent,
                timer: Box::pin(sleep(notices.due_in(awaited, now))),
            })
        });
        if let Some(waiting) = due {
            // This stays set if the future is dropped.
            self.writing = true;
            self.write_chunks(send, &mut [encode(&Frame::Waiting(waiting))])
                .await?;
            self.writing = false;
        }
        Ok(())
    }
}
