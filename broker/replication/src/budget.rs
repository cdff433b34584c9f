//! What all copies of a broker share: their memory, and the finding that the disk hangs.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The bounds of a broker's copies. Each bound in bytes may be passed by one batch or message.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The bytes of the batches in one message.
    pub message_bytes: usize,
    /// So many messages with batches may be on their way to a follower.
    pub messages_in_flight: usize,
    /// What all followers have taken and not yet synced. They drop further batches, which their leaders send again.
    pub unsynced_bytes: u64,
    /// What all leaders keep only for followers that are behind. The rest is read from the logs.
    pub cached_bytes: u64,
}

impl Limits {
    /// The bounds for so many bytes of memory.
    pub const fn new(memory_bytes: u64) -> Self {
        Self {
            message_bytes: 1 << 20,
            messages_in_flight: 128,
            unsynced_bytes: memory_bytes / 4 * 3,
            cached_bytes: memory_bytes / 4,
        }
    }
}

/// A broker has one of these.
#[derive(Debug)]
pub struct ReplicationBudget {
    pub(crate) limits: Limits,
    unsynced: AtomicU64,
    cached: AtomicU64,
    /// The volume's progress when a copy last found that it hangs. Idle copies could not tell by themselves.
    pub(crate) hung_at: AtomicU64,
}

impl ReplicationBudget {
    /// One of which nothing is used yet.
    pub fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            unsynced: 0.into(),
            cached: 0.into(),
            hung_at: 0.into(),
        })
    }

    /// The bytes that count towards its limits.
    pub fn held_bytes(&self) -> u64 {
        self.unsynced.load(Relaxed) + self.cached.load(Relaxed)
    }
}

/// What one copy holds. It counts until this is dropped.
pub(crate) struct BudgetShare {
    pub(crate) budget: Arc<ReplicationBudget>,
    unsynced: u64,
    cached: u64,
}

impl BudgetShare {
    pub(crate) const fn new(budget: Arc<ReplicationBudget>) -> Self {
        Self {
            budget,
            unsynced: 0,
            cached: 0,
        }
    }

    /// One follower gets half at most, so that a file which hangs does not stop the others.
    pub(crate) fn has_capacity(&self) -> bool {
        self.budget.unsynced.load(Relaxed) + self.unsynced <= self.budget.limits.unsynced_bytes
    }

    pub(crate) fn cache_allowance(&self) -> u64 {
        (self.budget.limits.cached_bytes + self.cached).saturating_sub(self.budget.cached.load(Relaxed))
    }

    pub(crate) fn count(&mut self, unsynced: u64, cached: u64) {
        for (total, own, now) in [
            (&self.budget.unsynced, &mut self.unsynced, unsynced),
            (&self.budget.cached, &mut self.cached, cached),
        ] {
            if *own != now {
                total.fetch_add(now.wrapping_sub(*own), Relaxed);
                *own = now;
            }
        }
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.count(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_never_syncs_leaves_room_for_the_others() {
        let budget = ReplicationBudget::new(Limits::new(4000));
        let [mut stuck, other] = [(); 2].map(|()| BudgetShare::new(Arc::clone(&budget)));
        while stuck.has_capacity() {
            stuck.count(stuck.unsynced + 100, 0);
        }
        assert!(other.has_capacity());
        drop(stuck);
        assert_eq!(budget.held_bytes(), 0);
    }
}
