//! What all replicas of a broker share: the limits of their memory, and the finding that the disk hangs.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The limits for all replicas of a broker. Each limit in bytes may be exceeded by one batch or message.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum bytes of the batches in one message.
    pub message_bytes: usize,
    /// Maximum number of messages with batches that are in flight to one follower.
    pub messages_in_flight: usize,
    /// Maximum bytes of those messages. More would overflow the outbox or [`Self::unsynced_bytes`] when the follower is late, and
    /// all that follows a dropped message has to be sent again.
    pub bytes_in_flight: u64,
    /// Maximum bytes that all followers have appended and not yet synced. Beyond that they drop batches, which their leaders resend.
    pub unsynced_bytes: u64,
    /// Maximum bytes that all leaders cache only for followers that are behind, beside what they
    /// [borrow](ReplicationBudget::set_lendable_bytes). The rest is read from the logs.
    pub cached_bytes: u64,
}

impl Limits {
    /// The limits for `memory_bytes` of memory in all.
    pub const fn new(memory_bytes: u64) -> Self {
        Self {
            message_bytes: 1 << 20,
            messages_in_flight: 128,
            bytes_in_flight: memory_bytes / 4,
            unsynced_bytes: memory_bytes / 4 * 3,
            cached_bytes: memory_bytes / 4,
        }
    }

    /// Maximum number of messages in flight to a follower that lacks this many bytes.
    pub(crate) fn window(&self, lacking_bytes: u64) -> usize {
        if lacking_bytes <= self.bytes_in_flight {
            return self.messages_in_flight;
        }
        let full_messages = self.bytes_in_flight.div_ceil(self.message_bytes as u64);
        full_messages.clamp(1, self.messages_in_flight as u64) as usize
    }
}

/// Counts the memory of all replicas of a broker against their [`Limits`].
#[derive(Debug)]
pub struct ReplicationBudget {
    pub(crate) limits: Limits,
    unsynced: AtomicU64,
    cached: AtomicU64,
    lendable: AtomicU64,
    /// The volume's progress counter when a replica last found that the volume hangs. Idle replicas could not tell by themselves.
    pub(crate) hung_at: AtomicU64,
}

impl ReplicationBudget {
    /// A budget of which nothing is used yet.
    pub fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            unsynced: 0.into(),
            cached: 0.into(),
            lendable: 0.into(),
            hung_at: 0.into(),
        })
    }

    /// Lets the caches borrow up to this much of what the followers leave of [`Limits::unsynced_bytes`]. Unlike unsynced batches, a
    /// cache may stay full for long, so the broker lends only memory that publishers can do without.
    pub fn set_lendable_bytes(&self, bytes: u64) {
        self.lendable.store(bytes, Relaxed);
    }

    fn lent_bytes(&self) -> u64 {
        let unused = self
            .limits
            .unsynced_bytes
            .saturating_sub(self.unsynced.load(Relaxed));
        unused.min(self.lendable.load(Relaxed))
    }

    /// The bytes that count towards its limits.
    pub fn held_bytes(&self) -> u64 {
        self.unsynced.load(Relaxed) + self.cached.load(Relaxed)
    }
}

/// The part of the budget that one replica uses. It is released when this is dropped.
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

    /// Whether this follower may append more. One follower gets half of the limit at most, so that a file which hangs does not stop the
    /// others.
    pub(crate) fn has_capacity(&self) -> bool {
        self.budget.unsynced.load(Relaxed) + self.unsynced <= self.budget.limits.unsynced_bytes
    }

    pub(crate) fn cache_allowance(&self, borrows: bool) -> u64 {
        let borrowed = if borrows { self.budget.lent_bytes() } else { 0 };
        (self.budget.limits.cached_bytes + borrowed + self.cached)
            .saturating_sub(self.budget.cached.load(Relaxed))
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
    fn a_follower_that_never_syncs_leaves_capacity_for_the_others() {
        let budget = ReplicationBudget::new(Limits::new(4000));
        let [mut stuck, other] = [(); 2].map(|()| BudgetShare::new(Arc::clone(&budget)));
        while stuck.has_capacity() {
            stuck.count(stuck.unsynced + 100, 0);
        }
        assert!(other.has_capacity());
        drop(stuck);
        assert_eq!(budget.held_bytes(), 0);
    }

    #[test]
    fn a_cache_borrows_only_what_is_lendable_and_followers_leave() {
        let budget = ReplicationBudget::new(Limits::new(4000));
        let [leader, mut follower] = [(); 2].map(|()| BudgetShare::new(Arc::clone(&budget)));
        budget.set_lendable_bytes(2500);
        assert_eq!(leader.cache_allowance(false), 1000);
        assert_eq!(leader.cache_allowance(true), 3500);
        follower.count(1500, 0);
        assert_eq!(leader.cache_allowance(true), 2500);
    }
}
