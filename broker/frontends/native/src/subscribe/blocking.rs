//! Ends a subscription with the policy `block` that makes publishers wait, if it reads too slowly or hangs.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_broker_service::{
    RequestError,
    read::Attached,
    sockets::{MIN_BLOCKING_THROUGHPUT, StallTimeout},
};
use felix_quic::Connection;
use felix_wire::ErrorCode;
use tokio::{time, time::Instant};

use super::{Subscription, Unreported};

/// The throughput that the broker has to see of a subscription with the policy `block`. It sees progress only in whole batches, so a
/// reader with the minimum throughput may show little more than half of that within one timeout.
const MIN_SEEN_THROUGHPUT: u64 = MIN_BLOCKING_THROUGHPUT / 2;
/// How often a hung subscription is checked while publishers wait for something else.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Subscription<'_> {
    /// Completes when the subscription has blocked publishers for too long, which only the policy `block` can do.
    pub(super) fn stall_timeout(&self, connection: Connection) -> impl Future<Output = ()> + use<> {
        let attached = self.inner.blocking().cloned();
        let taken = Arc::clone(&self.taken);
        let timeout = self.context.block_timeout();
        let mut stall_timeout = StallTimeout::new(timeout, MIN_SEEN_THROUGHPUT);
        async move {
            let Some(attached) = attached else {
                return std::future::pending().await;
            };
            let mut waits = 0;
            loop {
                // Subscriptions have no timer until publishers wait. With thousands of them, timers would keep the lane busy.
                attached.publishers_wait().await;
                // A frozen process acknowledges nothing, so its credit may never be used up.
                let is_frozen = connection
                    .unanswered_since()
                    .is_some_and(|since| since.elapsed() >= timeout);
                let mut seen = waits;
                if is_frozen && attached.blocks_publishers(&mut seen) {
                    return;
                }
                let poll = || (attached.blocks_publishers(&mut waits), taken.load(Relaxed));
                if stall_timeout.watch(poll).await {
                    return;
                }
            }
        }
    }

    /// Records that the client has granted credit.
    pub(super) fn record_report(&mut self) {
        if self.inner.blocking().is_some() {
            self.unreported = Some(Box::new(Unreported::new(Instant::now(), self.sent)));
        }
    }

    /// While the credit is used up, returns a future that completes when the client's program hangs and publishers wait for it.
    pub(super) fn watch_reports(&mut self) -> Option<Pin<Box<impl Future<Output = ()> + use<>>>> {
        if self.credit_left() > 0 {
            return None;
        }
        let hangs_from = self
            .unreported
            .as_mut()?
            .record_exhaustion(Instant::now(), self.context.block_timeout());
        let attached = Arc::clone(self.inner.blocking()?);
        Some(Box::pin(
            async move { until_blocking(&attached, hangs_from).await },
        ))
    }
}

/// Completes when publishers wait for the subscription, but not before `earliest`.
async fn until_blocking(attached: &Attached, earliest: Instant) {
    time::sleep_until(earliest).await;
    let mut waits = 0;
    loop {
        attached.publishers_wait().await;
        if attached.blocks_publishers(&mut waits) {
            return;
        }
        time::sleep(CHECK_INTERVAL).await;
    }
}

pub(super) fn too_slow() -> RequestError {
    RequestError::new(
        ErrorCode::TooSlow,
        "the subscription reads too slowly for a policy that makes publishers wait",
    )
}
