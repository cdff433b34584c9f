//! How a slot frees memory when the memory account asks for it.

use std::sync::atomic::Ordering::Relaxed;

use felix_wire::Nanos;

use super::{ShardSlot, State};
use crate::{base::metrics::MemoryKind, shards::memory_account::Holder};

impl ShardSlot {
    /// The account is locked meanwhile, so this must not reclaim memory as `Locked::update` may. Freeing memory releases no ack.
    fn free<T>(&self, free: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *self.lock().state;
        let outcome = free(state);
        state.count(&self.memory);
        outcome
    }

    /// Also wakes the subscriptions if one of them has lost records.
    fn free_with_gaps(&self, free: impl FnOnce(&mut State)) {
        let has_new_gap = self.free(|state| {
            let before = state.backend.core().dropped();
            free(state);
            state.backend.core().dropped() != before
        });
        if has_new_gap {
            self.signals.readers.notify_waiters();
        }
    }
}

impl Holder for ShardSlot {
    fn shrink_ring(&self, bytes: u64) {
        self.free(|state| {
            let keep = state.backend.core().ring_bytes().saturating_sub(bytes);
            state.backend.client_access().set_ring_bytes(keep);
            state.backend.client_access().set_ring_bytes(state.ring_bytes);
        });
    }

    fn bytes_by_kind(&self) -> [u64; MemoryKind::ALL.len()] {
        let counted = self.lock().state.counted;
        MemoryKind::ALL.map(|kind| match kind {
            MemoryKind::Records => counted.records,
            MemoryKind::Groups => counted.state.control,
            MemoryKind::Postponed => counted.state.postponed,
            MemoryKind::Ids => counted.state.ids,
        })
    }

    fn producer_bytes(&self) -> [u64; 2] {
        let locked = self.lock();
        let replicated = locked.backend().replicated_size().unwrap_or_default();
        [locked.core().state_size().producers, replicated.producers]
    }

    fn forget_producers(&self, gone_before: Nanos, bytes: u64, keep: u64) {
        self.free(|state| state.backend.forget_producers(gone_before, bytes, keep));
    }

    fn release_backlog(&self, bytes: u64) {
        self.free_with_gaps(|state| state.backend.client_access().release_backlog(bytes));
    }

    fn release_memory(&self, bytes: u64) {
        self.free_with_gaps(|state| state.backend.client_access().release_memory(bytes));
    }

    fn last_published(&self) -> Nanos {
        Nanos(self.last_published.load(Relaxed))
    }

    fn bytes_beside_ring(&self) -> u64 {
        let locked = self.lock();
        locked.backend().held_bytes() - locked.core().ring_bytes()
    }

    fn notify_backpressure(&self) {
        self.signals.backpressure.notify_waiters();
    }
}
