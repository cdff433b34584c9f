//! Charges a publisher's batches to its shard's rate limit, and refunds those that are not offered.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use felix_core::Admission;
use tokio::time;

use super::ShardPublisher;
use crate::shards::token_bucket::RateLimited;

/// A waiting publisher asks the token bucket at least this often, because its wait shrinks when others have sent all they had.
const RATE_RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What the rate limit says about a batch.
pub enum Charge {
    /// It is charged. This is what [`ShardPublisher::admit`] would return.
    Charged(Admission),
    /// It has to be refused, because the stream sheds.
    Shed(RateLimited),
    /// It needs [`ShardPublisher::reserve`].
    Throttled(RateLimited),
}

impl ShardPublisher {
    /// Charges a batch to the reservation if that covers it, and otherwise to the rate limit.
    pub fn charge(&self, bytes: u32) -> Charge {
        let reserved = self.reserved.load(Relaxed);
        if reserved > 0 && reserved >= bytes {
            self.reserved.store(reserved - bytes, Relaxed);
            return Charge::Charged(self.admit());
        }
        let limited = match self.shard.charge_and_admit(self.id, bytes) {
            Ok(admission) => return Charge::Charged(admission),
            Err(limited) => limited,
        };
        self.stream.record_throttled();
        if self.stream.sheds() {
            Charge::Shed(limited)
        } else {
            Charge::Throttled(limited)
        }
    }

    /// Charges the bytes of the next batches, in place of an earlier reservation. If that has to wait, it calls `on_wait` first.
    /// `follows_throttled` says that [`Self::charge`] has counted this wait already.
    pub async fn reserve(&self, bytes: u32, follows_throttled: bool, on_wait: impl FnOnce()) {
        if self.shard.charge_or_queue(self.id, bytes).is_err() {
            if !follows_throttled {
                self.stream.record_throttled();
            }
            on_wait();
            self.wait_for_rate(bytes).await;
        }
        self.reserved.store(bytes, Relaxed);
    }

    /// Waits until the bytes are charged to the rate limit. A caller that gives up has to drop the publisher.
    pub(super) async fn wait_for_rate(&self, bytes: u32) {
        loop {
            let changed = self.shard.publishers().notified();
            let Err(estimate) = self.shard.charge_or_queue(self.id, bytes) else {
                return;
            };
            time::timeout(estimate.min(RATE_RECHECK_INTERVAL), changed)
                .await
                .ok();
        }
    }

    /// Leaves the queue of the rate limit, and gives back bytes that were charged and not offered.
    pub(super) fn refund(&self, bytes: u32) {
        self.shard.leave_rate_limit(self.id, bytes);
    }
}
