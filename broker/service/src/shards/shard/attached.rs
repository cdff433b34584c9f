//! A subscription's cursor in the ring of a memory shard.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use felix_core::{Attach, AttachError, CursorId, Delivery, Shard, dropped_in};
use felix_wire::{Offset, SlowPolicy};

use super::{Ended, ShardHandle};

/// A subscription's cursor, which is detached when this is dropped.
#[derive(Debug)]
pub struct Attached {
    shard: Arc<ShardHandle>,
    pub(super) cursor: CursorId,
    pub(crate) policy: SlowPolicy,
    /// The dropped records whose gaps were polled, and those that [`Self::take_dropped`] has returned. The shard's lock guards both.
    dropped_in_gaps: AtomicU64,
    dropped_taken: AtomicU64,
    is_detached: AtomicBool,
}

impl ShardHandle {
    /// Attaches a subscription, and gives the offset at which it starts. The outer error says that the term is over.
    pub(crate) fn attach(
        self: &Arc<Self>,
        attach: Attach,
    ) -> Result<Result<(Attached, Offset), AttachError>, Ended> {
        let attached = self.update_core(|core| core.attach(attach))?;
        let at = |cursor| Attached {
            shard: Arc::clone(self),
            cursor,
            policy: attach.policy,
            dropped_in_gaps: AtomicU64::new(0),
            dropped_taken: AtomicU64::new(0),
            is_detached: AtomicBool::new(false),
        };
        Ok(attached.map(|(cursor, from)| (at(cursor), from)))
    }
}

impl Attached {
    /// Takes the subscription's next deliveries, with at most `credit` bytes of batches. If there are none, the subscription waits for
    /// [`ShardHandle::readers`].
    pub(crate) fn poll(&self, credit: u64, out: &mut Vec<Delivery>) -> Result<(), Ended> {
        let locked = self.shard.lock_served()?;
        locked.update(|backend| {
            let earlier = out.len();
            backend.client_access().poll(self.cursor, credit, out);
            for delivery in &out[earlier..] {
                if let Delivery::Gap(gap) = delivery {
                    self.dropped_in_gaps.fetch_add(dropped_in(*gap), Relaxed);
                }
            }
        });
        Ok(())
    }

    /// The records that it has dropped since the last call, also if their gap has not been polled.
    pub(crate) fn take_dropped(&self) -> u64 {
        self.shard.read_core(|core| self.take_dropped_in(core))
    }

    fn take_dropped_in(&self, core: &Shard) -> u64 {
        let total = self.dropped_in_gaps.load(Relaxed) + core.pending_gap(self.cursor).map_or(0, dropped_in);
        total.saturating_sub(self.dropped_taken.fetch_max(total, Relaxed))
    }

    /// Detaches the cursor, and returns the last result of [`Self::take_dropped`]. Both happen under one lock, so no drop lies between.
    pub(crate) fn detach(&self) -> u64 {
        if self.is_detached.swap(true, Relaxed) {
            return 0;
        }
        let Ok(locked) = self.shard.lock() else { return 0 };
        let dropped = self.take_dropped_in(locked.core());
        locked.update(|backend| backend.client_access().detach(self.cursor));
        dropped
    }

    /// Whether a poll with credit would deliver something.
    pub(crate) fn has_more(&self) -> bool {
        self.shard
            .read_core(|core| !self.shard.has_ended() && core.has_more(self.cursor))
    }

    /// Whether publishers have waited because of this subscription since `seen`; see [`Shard::blocks_publishers`].
    pub fn blocks_publishers(&self, seen: &mut u64) -> bool {
        let memory_is_short = self.shard.slot.memory.keeps_publishers_out();
        self.shard
            .read_core(|core| core.blocks_publishers(self.cursor, seen, memory_is_short))
    }

    /// Waits until publishers wait, for this shard or for memory. Until then no subscription can be blocking them.
    pub async fn publishers_wait(&self) {
        let slot = &self.shard.slot;
        // This is registered before the check, so no notification is missed.
        let backpressure = slot.signals.backpressure.notified();
        if !self.shard.read_core(Shard::publishers_wait) && !slot.memory.keeps_publishers_out() {
            backpressure.await;
        }
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.detach();
    }
}
