//! Makes a publisher wait for its stream's rate limit, tells its client, and keeps the rest of its connection going meanwhile.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use felix_core::Admission;
use felix_quic::SendStream;
use felix_wire::{ErrorCode, Frame, Throttled};
use tokio::{
    task::JoinSet,
    time::{self, Sleep},
};

use super::Publisher;
use crate::{
    base::request_error::RequestError,
    clients::{connections::Parked, refusal::encode},
    shards::shard::ShardHandle,
};

/// Time between two notices to the client. A publisher that has not waited for this long is no longer throttled.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// What the reading of batches reports to the loop that writes to the client. Both run in one task.
#[derive(Debug, Default)]
pub(super) struct RateWaits {
    is_waiting: AtomicBool,
    /// Whether a batch has waited since the last notice.
    has_waited: AtomicBool,
}

/// The state of a publisher that is throttled.
pub(super) struct Throttling {
    /// Held across batches: although each of them waits only briefly, the QUIC stream's window stays full.
    parked: Option<Parked>,
    next_notice: Pin<Box<Sleep>>,
}

impl Publisher {
    /// Waits until the batch is charged to the rate limit. Nothing is read meanwhile, so flow control stops the client.
    pub(super) async fn wait_for_rate(&self, length: u32) -> Admission {
        self.rate_waits.is_waiting.store(true, Relaxed);
        self.rate_waits.has_waited.store(true, Relaxed);
        // This future is not polled while a write to the client is blocked. So the turn, for which the shard's other publishers
        // wait, belongs to a task of its own. Dropping the set aborts that task.
        let mut charging = JoinSet::new();
        charging.spawn(charge_in_turn(Arc::clone(&self.shard), length));
        let charged = charging.join_next().await.and_then(Result::ok);
        self.rate_waits.is_waiting.store(false, Relaxed);
        // The task has no result only if the runtime is shutting down.
        charged.unwrap_or_else(|| self.shard.admit())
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
        let (waits, before) = (&self.rate_waits, throttling.take());
        if !waits.has_waited.swap(waits.is_waiting.load(Relaxed), Relaxed) {
            return Ok(None);
        }
        let has_lasted = before.is_some();
        let parked = before
            .and_then(|before| before.parked)
            .or_else(|| self.connection.park_throttled());
        let starves_others = has_lasted && parked.is_none() && self.connection.starves_subscriptions();
        let next_notice = Box::pin(time::sleep(NOTICE_INTERVAL));
        *throttling = Some(Throttling { parked, next_notice });
        let Some(bytes_per_second) = self.stream.spec().publish_bytes_per_second else {
            return Ok(None);
        };
        self.write_chunk(send, encode(&Frame::Throttled(Throttled { bytes_per_second })))
            .await?;
        let message = "there is no memory to let this publisher wait for the rate limit beside subscriptions of its connection";
        Ok(starves_others.then(|| RequestError::new(ErrorCode::Overloaded, message)))
    }
}

/// Charges a batch to the shard's rate limit, after the batches that have waited longer.
async fn charge_in_turn(shard: Arc<ShardHandle>, length: u32) -> Admission {
    let _turn = shard.rate_queue().acquire().await;
    loop {
        let changed = shard.publishers().notified();
        match shard.charge_and_admit(length) {
            Ok(admission) => return admission,
            Err(limited) => time::timeout(limited.retry_after, changed)
                .await
                .unwrap_or_default(),
        }
    }
}
