//! Tracks whether each shard of a publisher, subscription or member is open at a broker, and what holds it up.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use felix_quic::WeakSendStream;
use felix_wire::{ShardId, StreamName, Waiting};

use super::waits::WaitLog;
use crate::error::TransactionWait;
use crate::lock::lock;

/// How long a connected client may take to open a shard before that is unreachable. A leader transfer must not fail a health check.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// When a lost shard is opened again.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Reopening {
    /// At once, by a task.
    InBackground,
    /// When the program reads. Until then, only a probe shows that the shard is back.
    WhenRead,
}

/// All shards that a client uses.
#[derive(Default)]
pub(crate) struct TrackedShards {
    all: Mutex<Vec<Weak<TrackedShard>>>,
    wait_log: Mutex<WaitLog>,
}

impl TrackedShards {
    /// Tracks a shard that is about to be opened, until the result is dropped.
    pub(crate) fn track(
        &self,
        stream: &StreamName,
        shard: ShardId,
        reopening: Reopening,
    ) -> Arc<TrackedShard> {
        let tracked = Arc::new(TrackedShard {
            stream: stream.clone(),
            shard,
            reopening,
            status: Mutex::new(Status::lost(Instant::now())),
            awaited_parent: Mutex::default(),
        });
        let mut all = lock(&self.all);
        if all.len() == all.capacity() {
            all.retain(|other| other.strong_count() > 0);
        }
        all.push(Arc::downgrade(&tracked));
        tracked
    }

    /// Records what the broker has said about a reader's wait for a transaction, and logs a long wait.
    pub(crate) fn set_waiting(&self, tracked: &TrackedShard, waiting: Waiting) {
        let now = Instant::now();
        if let Status::Open { notice, .. } = &mut *lock(&tracked.status) {
            *notice = (waiting != Waiting::OVER).then_some((waiting, now));
        }
        if let Some(wait) = tracked.transaction_wait(now)
            && lock(&self.wait_log).admit(&wait, now)
        {
            tracing::warn!("{wait}");
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<TrackedShard>> {
        lock(&self.all).iter().filter_map(Weak::upgrade).collect()
    }
}

/// One shard of one publisher, subscription or member.
pub(crate) struct TrackedShard {
    pub(super) stream: StreamName,
    pub(super) shard: ShardId,
    reopening: Reopening,
    status: Mutex<Status>,
    awaited_parent: Mutex<Option<ShardId>>,
}

enum Status {
    Open {
        stream: WeakSendStream,
        /// What the broker has last said of a transaction that the reader waits for, and when.
        notice: Option<(Waiting, Instant)>,
    },
    Lost {
        since: Instant,
        has_passed_probe: bool,
    },
    Unneeded,
}

impl Status {
    fn lost(since: Instant) -> Self {
        Self::Lost {
            since,
            has_passed_probe: false,
        }
    }

    fn is_unreachable(&self, is_connected: bool, now: Instant) -> bool {
        match self {
            Self::Unneeded => false,
            Self::Lost {
                since,
                has_passed_probe: false,
            } => !is_connected || now >= *since + GRACE_PERIOD,
            Self::Open { .. } | Self::Lost { .. } => !is_connected,
        }
    }
}

impl TrackedShard {
    /// A broker serves the shard on this QUIC stream.
    pub(crate) fn set_open(&self, stream: WeakSendStream) {
        *lock(&self.status) = Status::Open { stream, notice: None };
    }

    /// The shard has to be opened again. Failed attempts do not restart the grace period.
    pub(crate) fn set_lost(&self) {
        let mut status = lock(&self.status);
        if !matches!(*status, Status::Lost { .. }) {
            *status = Status::lost(Instant::now());
        }
    }

    /// The shard is closed on purpose.
    pub(crate) fn set_unneeded(&self) {
        *lock(&self.status) = Status::Unneeded;
    }

    /// The reader gets nothing of this added shard until it has reached the cut in that one.
    pub(crate) fn set_awaited_parent(&self, parent: Option<ShardId>) {
        *lock(&self.awaited_parent) = parent;
    }

    pub(super) fn awaited_parent(&self) -> Option<ShardId> {
        let is_needed = !matches!(*lock(&self.status), Status::Unneeded);
        lock(&self.awaited_parent).filter(|_| is_needed)
    }

    pub(super) fn record_probe(&self, has_passed: bool) {
        if let Status::Lost { has_passed_probe, .. } = &mut *lock(&self.status) {
            *has_passed_probe = has_passed;
        }
    }

    pub(super) fn is_unreachable(&self, is_connected: bool, now: Instant) -> bool {
        self.current_status(now).is_unreachable(is_connected, now)
    }

    pub(super) fn transaction_wait(&self, now: Instant) -> Option<TransactionWait> {
        let Status::Open {
            notice: Some((waiting, told_at)),
            ..
        } = *self.current_status(now)
        else {
            return None;
        };
        let told_age = Duration::from_millis(waiting.open_ms);
        let passed = now.saturating_duration_since(told_at);
        // The next notice is due at twice the age. A subscription that misses it is not read, so it would not see the wait's end either.
        (passed < told_age + GRACE_PERIOD).then(|| TransactionWait {
            stream: self.stream.to_string(),
            shard: self.shard.0,
            open_for: told_age + passed,
        })
    }

    pub(super) fn needs_probe(&self, now: Instant) -> bool {
        self.reopening == Reopening::WhenRead && matches!(*self.current_status(now), Status::Lost { .. })
    }

    /// Asks QUIC, because a subscription that is not read does not notice the end of its stream.
    fn current_status(&self, now: Instant) -> MutexGuard<'_, Status> {
        let mut status = lock(&self.status);
        if matches!(&*status, Status::Open { stream, .. } if stream.is_stopped()) {
            *status = Status::lost(now);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connected_client_gets_a_grace_period() {
        let now = Instant::now();
        let status = Status::lost(now);
        assert!(status.is_unreachable(false, now));
        assert!(!status.is_unreachable(true, now + GRACE_PERIOD / 2));
        assert!(status.is_unreachable(true, now + GRACE_PERIOD));
    }

    #[test]
    fn dropped_shards_take_no_memory() {
        let shards = TrackedShards::default();
        let stream = StreamName::new("orders").unwrap();
        for _ in 0..1000 {
            shards.track(&stream, ShardId(0), Reopening::WhenRead);
        }
        assert!(lock(&shards.all).len() < 10);
    }
}
