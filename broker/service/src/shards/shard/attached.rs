//! A subscription's cursor in the ring of a memory shard.

use std::sync::Arc;

use felix_core::{Attach, AttachError, CursorId, Delivery, Shard};
use felix_wire::Offset;

use super::{Ended, ShardHandle};

/// A subscription's cursor, which is detached when this is dropped.
#[derive(Debug)]
pub struct Attached {
    shard: Arc<ShardHandle>,
    pub(super) cursor: CursorId,
}

impl ShardHandle {
    /// Attaches a subscription, and gives the offset at which it starts. The outer error says that the term is over.
    pub(crate) fn attach(
        self: &Arc<Self>,
        attach: Attach,
    ) -> Result<Result<(Attached, Offset), AttachError>, Ended> {
        let attached = self.update_core(|core| core.attach(attach))?;
        let shard = Arc::clone(self);
        Ok(attached.map(|(cursor, from)| (Attached { shard, cursor }, from)))
    }
}

impl Attached {
    /// Takes the subscription's next deliveries, with at most `credit` bytes of batches. If there are none, the subscription waits for
    /// [`ShardHandle::readers`].
    pub(crate) fn poll(&self, credit: u64, out: &mut Vec<Delivery>) -> Result<(), Ended> {
        let locked = self.shard.lock_served()?;
        locked.update(|backend| backend.client_access().poll(self.cursor, credit, out));
        Ok(())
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
        if let Ok(locked) = self.shard.lock() {
            locked.update(|backend| backend.client_access().detach(self.cursor));
        }
    }
}
