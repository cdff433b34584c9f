//! Makes a publisher wait for its stream's rate limit, and tells its client. A client that cannot pace itself keeps
//! sending meanwhile, so its publisher is parked to keep the rest of its connection going.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use felix_broker_service::RequestError;
use felix_quic::SendStream;
use felix_wire::{ErrorCode, Frame, Throttled};
use tokio::{time, time::Sleep};

use super::Publisher;
use crate::{connections::Parked, refusal::encode};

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

/// The state of a publisher that is throttled.
pub(super) struct Throttling {
    /// Held across batches: although each of them waits only briefly, the QUIC stream's window stays full.
    parked: Option<Parked>,
    next_notice: Pin<Box<Sleep>>,
}

impl Publisher {
    /// Waits until the bytes are charged to the rate limit. Nothing is read meanwhile.
    pub(super) async fn wait_for_rate(&self, bytes: u32) {
        self.rate_waits.begin();
        self.inner.wait_for_rate(bytes).await;
        self.rate_waits.end();
    }

    /// Completes when [`Self::update_throttling`] has something to do. The first wait of a batch wakes no task, so this has to be
    /// polled after the future that reads the batch.
    pub(super) fn throttling_is_due(&self, throttling: &mut Option<Throttling>) -> impl Future<Output = ()> {
        poll_fn(move |cx| match throttling {
            Some(throttling) => throttling.next_notice.as_mut().poll(cx),
            None if self.rate_waits.has_waited.load(Relaxed) => Poll::Ready(()),
            None => Poll::Pending,
        })
    }

    /// Begins, continues or ends the throttling. Returns an error for the client if it has to open the publisher again, and fails if
    /// nothing can be written any more.
    pub(super) async fn update_throttling(
        &self,
        send: &mut SendStream,
        throttling: &mut Option<Throttling>,
    ) -> Result<Option<RequestError>, RequestError> {
        let waits = &self.rate_waits;
        let before = throttling.take();
        if !waits.has_waited.swap(waits.is_waiting.load(Relaxed), Relaxed) {
            return Ok(None);
        }
        let has_lasted = before.is_some();
        let leaves_unread = self.pacing.is_none();
        let parked = before
            .and_then(|before| before.parked)
            .or_else(|| leaves_unread.then(|| self.connection.park_throttled())?);
        let starves_others =
            leaves_unread && has_lasted && parked.is_none() && self.connection.starves_others();
        let next_notice = Box::pin(time::sleep(NOTICE_INTERVAL));
        *throttling = Some(Throttling { parked, next_notice });
        let Some(bytes_per_second) = self.pacing_limit() else {
            return Ok(None);
        };
        self.write_chunk(send, encode(&Frame::Throttled(Throttled { bytes_per_second })))
            .await?;
        let message = "there is no memory to let this publisher wait for the rate limit beside subscriptions of its connection";
        Ok(starves_others.then(|| RequestError::new(ErrorCode::Overloaded, message)))
    }
}
