//! The plain batches that were read last. A member of a group may take a few records of each shard's batch in turn, and thousands of
//! filters may read the same batch. They share one unpacking as long as the batches in use fit into the cache.
//!
//! The cache always has a small part of the share `rings`. Beyond that it borrows free memory, which it gives back before any ring
//! has to shrink.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use felix_wire::{Batch, HEADER_LEN, Nanos, PlainBatch};
use parking_lot::Mutex;

use crate::{
    base::{memory::shares, metrics::MemoryKind},
    shards::memory_account::{Holder, MemoryAccount},
};

/// The cache keeps this many batches, however large they are.
const MIN_BATCHES: usize = 2;
/// Bytes that an entry takes beside its batch, in two tables that may be half empty.
const ENTRY_BYTES: u64 = 512;

/// The header of a stored batch. It has the incarnation, the shard, the term, the offset and a checksum of the records.
type Key = [u8; HEADER_LEN];

/// A cache that evicts the least recently used batch.
#[derive(Debug)]
pub(super) struct Cache {
    entries: Mutex<Entries>,
    memory: MemoryAccount,
}

#[derive(Debug, Default)]
struct Entries {
    /// Each batch with the number of its last use.
    batches: HashMap<Key, (u64, PlainBatch)>,
    by_last_use: BTreeMap<u64, Key>,
    uses: u64,
    uses_at_tick: u64,
    bytes: u64,
}

impl Cache {
    /// Its batches count in `memory`.
    pub(super) fn new(memory: MemoryAccount) -> Arc<Self> {
        let cache = Arc::new(Self {
            entries: Mutex::default(),
            memory,
        });
        cache.memory.register(Arc::<Self>::downgrade(&cache));
        cache
    }

    pub(super) fn get(&self, stored: &Batch) -> Option<PlainBatch> {
        let key = key_of(stored)?;
        let mut entries = self.entries.lock();
        let plain = entries.remove(key)?;
        entries.insert(*key, plain.clone());
        Some(plain)
    }

    pub(super) fn insert(&self, stored: &Batch, plain: &PlainBatch) {
        if let Some(key) = key_of(stored) {
            self.change(|entries| {
                // Two threads may have unpacked the same batch.
                entries.remove(key);
                entries.insert(*key, plain.clone());
            });
        }
    }

    /// Drops the batches that nobody has read since the last call.
    pub(super) fn age(&self) {
        self.change(|entries| {
            entries.evict_while(|entries, last_use| last_use <= entries.uses_at_tick);
            entries.uses_at_tick = entries.uses;
            entries.batches.shrink_to_fit();
        });
    }

    /// The most bytes that the cache may have now, if it has `own`.
    fn limit(&self, own: u64) -> u64 {
        let budget = self.memory.budget();
        let of_others = self.memory.used().saturating_sub(own);
        let free = (budget - shares::FREE_BESIDE_CACHE.of(budget)).saturating_sub(of_others);
        free.max(shares::PLAIN_CACHE.of(self.memory.room_beside_state()))
    }

    /// Makes a change, evicts what exceeds the limit, and updates the account.
    fn change(&self, change: impl FnOnce(&mut Entries)) {
        let mut entries = self.entries.lock();
        let before = entries.bytes;
        let limit = self.limit(before);
        change(&mut entries);
        entries.evict_while(|entries, _| entries.bytes > limit && entries.batches.len() > MIN_BATCHES);
        if entries.bytes != before {
            self.memory.change(before, entries.bytes);
        }
    }
}

/// For the account, the cache is the ring that has been idle for the longest time. So it shrinks first.
impl Holder for Cache {
    fn last_published(&self) -> Nanos {
        Nanos(0)
    }

    fn bytes_beside_ring(&self) -> u64 {
        0
    }

    fn bytes_by_kind(&self) -> [u64; MemoryKind::ALL.len()] {
        [0; MemoryKind::ALL.len()]
    }

    fn producer_bytes(&self) -> [u64; 2] {
        [0; 2]
    }

    fn forget_producers(&self, _gone_before: Nanos, _bytes: u64, _keep: u64) {}

    fn shrink_ring(&self, _bytes: u64) {
        // The limit has fallen with the free memory.
        self.change(|_| {});
    }

    fn release_backlog(&self, _bytes: u64) {}

    fn release_memory(&self, _bytes: u64) {}

    fn notify_backpressure(&self) {}
}

impl Entries {
    /// Adds a batch that is not among the entries.
    fn insert(&mut self, key: Key, plain: PlainBatch) {
        self.uses += 1;
        self.bytes += cost(&plain);
        self.by_last_use.insert(self.uses, key);
        self.batches.insert(key, (self.uses, plain));
    }

    fn remove(&mut self, key: &Key) -> Option<PlainBatch> {
        let (last_use, plain) = self.batches.remove(key)?;
        self.by_last_use.remove(&last_use);
        self.bytes -= cost(&plain);
        Some(plain)
    }

    /// Evicts the least recently used batch while `must_go` says so, given the number of that batch's last use.
    fn evict_while(&mut self, must_go: impl Fn(&Self, u64) -> bool) {
        while let Some((&last_use, &key)) = self.by_last_use.first_key_value()
            && must_go(self, last_use)
        {
            self.remove(&key);
        }
    }
}

fn key_of(stored: &Batch) -> Option<&Key> {
    stored.bytes().first_chunk()
}

fn cost(plain: &PlainBatch) -> u64 {
    plain.len() as u64 + ENTRY_BYTES
}
