//! A subscription's place in a shard.

use std::sync::Arc;

use felix_core::{CursorId, Delivery};

use super::{Ended, ShardHandle, State};

/// A subscription's place in a shard, given up when this is dropped.
#[derive(Debug)]
pub(crate) struct Attached {
    pub(super) shard: Arc<ShardHandle>,
    pub(super) cursor: CursorId,
}

impl Attached {
    /// Takes what the subscription is to be told next, at most `credit` bytes of batches. Nothing means: wait for
    /// [`ShardHandle::readers`].
    pub(crate) fn poll(&self, credit: u64, out: &mut Vec<Delivery>) -> Result<(), Ended> {
        let mut state = self.shard.lock();
        self.shard.check_served()?;
        let State { core, effects, .. } = &mut *state;
        core.poll(self.cursor, credit, out, effects);
        self.shard.count(&mut state);
        self.shard.act(state, None);
        Ok(())
    }

    /// Whether there is something to take, given credit.
    pub(crate) fn has_more(&self) -> bool {
        let state = self.shard.lock();
        !self.shard.has_ended() && state.core.has_more(self.cursor)
    }

    /// Whether publishers have waited because of this subscription since `seen`; see [`Shard::blocks_publishers`].
    pub(crate) fn blocks_publishers(&self, seen: &mut u64) -> bool {
        let memory_is_short = self.shard.memory.keeps_publishers_out();
        self.shard
            .lock()
            .core
            .blocks_publishers(self.cursor, seen, memory_is_short)
    }

    /// Waits until publishers wait, for this shard or for memory. Until then no subscription is the reason.
    pub(crate) async fn publishers_wait(&self) {
        let shard = &self.shard;
        // Wakes for all that comes from here on, so nothing falls between looking and waiting.
        let held_up = shard.held_up.notified();
        if !shard.lock().core.publishers_wait() && !shard.memory.keeps_publishers_out() {
            held_up.await;
        }
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        let mut state = self.shard.lock();
        let State { core, effects, .. } = &mut *state;
        core.detach(self.cursor, effects);
        self.shard.count(&mut state);
        self.shard.act(state, None);
    }
}
