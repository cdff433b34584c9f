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
    pub kept_bytes: u64,
}

impl Limits {
    /// The bounds for so many bytes of memory.
    pub const fn new(memory_bytes: u64) -> Self {
        Self {
            message_bytes: 1 << 20,
            messages_in_flight: 128,
            unsynced_bytes: memory_bytes / 4 * 3,
            kept_bytes: memory_bytes / 4,
        }
    }
}

/// A broker has one of these.
#[derive(Debug)]
pub struct ReplicationBudget {
    pub(crate) limits: Limits,
    unsynced: AtomicU64,
    kept: AtomicU64,
    /// The volume's progress when a copy last found that it hangs. Idle copies could not tell by themselves.
    pub(crate) hung_at: AtomicU64,
}

impl ReplicationBudget {
    /// One of which nothing is used yet.
    pub fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            unsynced: 0.into(),
            kept: 0.into(),
            hung_at: 0.into(),
        })
    }

    /// The bytes that count towards its limits.
    pub fn held_bytes(&self) -> u64 {
        self.unsynced.load(Relaxed) + self.kept.load(Relaxed)
    }
}

/// What one copy holds. It counts until this is dropped.
pub(crate) struct Share {
    pub(crate) commons: Arc<ReplicationBudget>,
    unsynced: u64,
    kept: u64,
}

impl Share {
    pub(crate) const fn new(commons: Arc<ReplicationBudget>) -> Self {
        Self {
            commons,
            unsynced: 0,
            kept: 0,
        }
    }

    /// One follower gets half at most, so that a file which hangs does not stop the others.
    pub(crate) fn has_room(&self) -> bool {
        self.commons.unsynced.load(Relaxed) + self.unsynced <= self.commons.limits.unsynced_bytes
    }

    pub(crate) fn may_keep(&self) -> u64 {
        (self.commons.limits.kept_bytes + self.kept).saturating_sub(self.commons.kept.load(Relaxed))
    }

    pub(crate) fn count(&mut self, unsynced: u64, kept: u64) {
        for (total, own, now) in [
            (&self.commons.unsynced, &mut self.unsynced, unsynced),
            (&self.commons.kept, &mut self.kept, kept),
        ] {
            if *own != now {
                total.fetch_add(now.wrapping_sub(*own), Relaxed);
                *own = now;
            }
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.count(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_never_syncs_leaves_room_for_the_others() {
        let commons = ReplicationBudget::new(Limits::new(4000));
        let [mut stuck, other] = [(); 2].map(|()| Share::new(Arc::clone(&commons)));
        while stuck.has_room() {
            stuck.count(stuck.unsynced + 100, 0);
        }
        assert!(other.has_room());
        drop(stuck);
        assert_eq!(commons.held_bytes(), 0);
    }
}
