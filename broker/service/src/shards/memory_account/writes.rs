//! Counts the memory of writes to subscribers that wait because QUIC cannot take them yet.

use std::{
    collections::{HashMap, hash_map::Entry},
    ptr,
    sync::atomic::Ordering::Relaxed,
};

use felix_wire::Offset;

use super::{Holder, MemoryAccount};
use crate::base::memory::shares;

/// Batches of a shard, each by its end and its length in bytes.
pub type Batches = Vec<(Offset, u64)>;

/// The batches that writes hold, by the address of their shard's slot and their end: the length of each, and the number of writes that
/// hold it.
pub(super) type Written = HashMap<(usize, Offset), (u64, usize)>;

/// What one write holds, counted until this is dropped.
#[derive(Debug)]
pub struct HeldByWrite<'a> {
    account: &'a MemoryAccount,
    own: u64,
    /// The account's number of displacements when the write began to wait.
    displacements: u64,
    /// The reference keeps the address of the slot from being reused.
    shared: Option<(&'a dyn Holder, Batches)>,
}

/// The bytes of [`Written`] by the address of their shard's slot.
pub(crate) struct WrittenByShards(HashMap<usize, u64>);

impl WrittenByShards {
    pub(crate) fn of(&self, shard: &dyn Holder) -> u64 {
        self.0.get(&ptr::from_ref(shard).addr()).copied().unwrap_or(0)
    }
}

impl MemoryAccount {
    /// Counts bytes that a write has to itself while it waits.
    pub fn hold(&self, own: u64) -> HeldByWrite<'_> {
        self.hold_more(own);
        HeldByWrite {
            account: self,
            own,
            displacements: self.0.displacements.load(Relaxed),
            shared: None,
        }
    }

    /// Bytes that waiting writes hold.
    pub(crate) fn held_by_writes(&self) -> u64 {
        self.0.in_writes.load(Relaxed)
    }

    /// Whether waiting writes hold so much that a further one should keep little of its own: no long cut, and few plain bytes of a
    /// compressed batch.
    pub fn writes_hold_much(&self) -> bool {
        self.held_by_writes() > shares::LARGE_WRITES.of(self.budget())
    }

    /// The batches that waiting writes hold, by their shards.
    pub(crate) fn written_by_shards(&self) -> WrittenByShards {
        let mut sums = HashMap::new();
        for (&(shard, _), &(length, _)) in &*self.0.written.lock() {
            *sums.entry(shard).or_default() += length;
        }
        WrittenByShards(sums)
    }

    fn hold_more(&self, bytes: u64) {
        self.0.in_writes.fetch_add(bytes, Relaxed);
        let was = self.0.used.fetch_add(bytes, Relaxed);
        // A write can free nothing. The shards have to be asked again only if the account was not full until now.
        if was <= self.0.budget && was + bytes > self.0.budget {
            self.mark_reclaimable();
        }
    }
}

impl<'a> HeldByWrite<'a> {
    /// Whether others need this memory: publishers wait for it, or a new batch was dropped before even a fast subscription could read
    /// it. No publisher waits in the second case, because dropping the batch has freed enough.
    pub fn is_needed(&self) -> bool {
        self.account.keeps_publishers_out()
            || self.account.0.displacements.load(Relaxed) != self.displacements
    }

    /// Counts batches of a shard too. One that several writes hold counts once. One that the ring has as well counts twice, but the
    /// ring shrinks first.
    pub(crate) fn share(&mut self, shard: &'a dyn Holder, batches: Batches) {
        let mut more = 0;
        let mut written = self.account.0.written.lock();
        for &(end, length) in &batches {
            let (_, holders) = written.entry(key(shard, end)).or_insert((length, 0));
            *holders += 1;
            more += if *holders == 1 { length } else { 0 };
        }
        drop(written);
        self.account.hold_more(more);
        self.shared = Some((shard, batches));
    }
}

fn key(shard: &dyn Holder, end: Offset) -> (usize, Offset) {
    (ptr::from_ref(shard).addr(), end)
}

impl Drop for HeldByWrite<'_> {
    fn drop(&mut self) {
        let mut less = self.own;
        if let Some((shard, batches)) = self.shared.take() {
            let mut written = self.account.0.written.lock();
            for (end, _) in batches {
                if let Entry::Occupied(mut batch) = written.entry(key(shard, end)) {
                    batch.get_mut().1 -= 1;
                    if batch.get().1 == 0 {
                        less += batch.remove().0;
                    }
                }
            }
        }
        self.account.0.in_writes.fetch_sub(less, Relaxed);
        self.account.change(less, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shards::shard::tests::shard;

    #[test]
    fn a_batch_that_several_writes_hold_counts_once() {
        let memory = MemoryAccount::new(100);
        let shard = shard(&memory);
        let mut one = memory.hold(3);
        one.share(shard.holder(), vec![(Offset(1), 40), (Offset(2), 50)]);
        let mut other = memory.hold(5);
        other.share(shard.holder(), vec![(Offset(2), 50)]);
        assert_eq!((memory.used(), memory.held_by_writes()), (98, 98));
        assert_eq!(memory.written_by_shards().of(shard.holder()), 90);
        drop(one);
        assert_eq!(memory.used(), 55);
        drop(other);
        assert_eq!((memory.used(), memory.held_by_writes()), (0, 0));
    }
}
