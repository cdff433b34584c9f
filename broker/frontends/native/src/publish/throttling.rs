//! Tells a publisher's client that the stream's rate limit delays it, for as long as that lasts.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use felix_broker_service::RequestError;
use felix_quic::SendStream;
use felix_wire::{Frame, Throttled};
use tokio::{time, time::Sleep};

use super::Publisher;
use crate::refusal::encode;

/// Time between two notices to the client. A publisher that has not waited for this long is no longer throttled.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// What the reading of batches reports to the loop that writes to the client. Both run in one task.
#[derive(Debug, Default)]
pub(super) struct RateWaits {
    is_waiting: AtomicBool,
    /// Whether a batch has waited since the last notice.
    has_waited: AtomicBool,
}

impl RateWaits {
    pub(super) fn begin(&self) {
        self.is_waiting.store(true, Relaxed);
        self.has_waited.store(true, Relaxed);
    }

    pub(super) fn end(&self) {
        self.is_waiting.store(false, Relaxed);
    }
}

/// When the client gets its next notice. `None` unless the publisher is throttled.
type NextNotice = Option<Pin<Box<Sleep>>>;

impl Publisher {
    /// Completes when [`Self::update_throttling`] has something to do. The first wait of a batch wakes no task, so this has to be
    /// polled after the future that reads the batch.
    pub(super) fn throttling_is_due(&self, next_notice: &mut NextNotice) -> impl Future<Output = ()> {
        poll_fn(move |cx| match next_notice {
            Some(next_notice) => next_notice.as_mut().poll(cx),
            None if self.rate_waits.has_waited.load(Relaxed) => Poll::Ready(()),
            None => Poll::Pending,
        })
    }

    /// Begins, continues or ends the throttling. Fails if nothing can be written any more.
    pub(super) async fn update_throttling(
        &self,
        send: &mut SendStream,
        next_notice: &mut NextNotice,
    ) -> Result<(), RequestError> {
        let waits = &self.rate_waits;
        let has_waited = waits.has_waited.swap(waits.is_waiting.load(Relaxed), Relaxed);
        *next_notice = has_waited.then(|| Box::pin(time::sleep(NOTICE_INTERVAL)));
        if has_waited && let Some(bytes_per_second) = self.pacing_limit() {
            let notice = Frame::Throttled(Throttled { bytes_per_second });
            self.write_chunk(send, encode(&notice)).await?;
        }
        Ok(())
    }
}
