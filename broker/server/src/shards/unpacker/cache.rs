//! The plain batches that were read last. A member of a group may take a few records of a batch at a time, and thousands of filters may
//! read the same batch. They share one unpacking as long as the batches in use fit into one generation. Beyond that, a batch may be
//! unpacked again for each read.

use std::{collections::HashMap, mem};

use felix_wire::{Batch, HEADER_LEN, PlainBatch};
use parking_lot::Mutex;

use crate::shards::memory_account::MemoryAccount;

/// The cache may take what the state leaves of the share `rings`, divided by this. Without state, that holds two batches of the largest
/// size. Nobody can reclaim the cache, so a fixed part could keep publishers out while the state is at its limit.
pub(super) const CACHE_PART: u64 = 5;
/// Bytes that an entry takes beside its batch, in a table that may be half empty.
const ENTRY_BYTES: u64 = 512;

/// The header of a stored batch. It has the incarnation, the shard, the term, the offset and a checksum of the records.
type Key = [u8; HEADER_LEN];

/// A cache of two generations. A batch that is read moves into the newer one. When that is full, or at a tick, it replaces the older one.
pub(super) struct Cache {
    generations: Mutex<Generations>,
    memory: MemoryAccount,
}

#[derive(Default)]
struct Generations {
    newer: Generation,
    older: Generation,
}

#[derive(Default)]
struct Generation {
    batches: HashMap<Key, PlainBatch>,
    bytes: u64,
}

impl Cache {
    /// Its batches count in `memory`.
    pub(super) fn new(memory: MemoryAccount) -> Self {
        Self {
            generations: Mutex::default(),
            memory,
        }
    }

    pub(super) fn get(&self, stored: &Batch) -> Option<PlainBatch> {
        let key = key_of(stored)?;
        self.change(|generations| {
            if let Some(plain) = generations.newer.batches.get(key) {
                return Some(plain.clone());
            }
            let plain = generations.older.remove(key)?;
            generations.insert(*key, plain.clone(), self.generation_bytes());
            Some(plain)
        })
    }

    pub(super) fn insert(&self, stored: &Batch, plain: &PlainBatch) {
        if let Some(key) = key_of(stored) {
            self.change(|generations| generations.insert(*key, plain.clone(), self.generation_bytes()));
        }
    }

    /// Drops the older generation.
    pub(super) fn age(&self) {
        self.change(Generations::age);
    }

    /// The most bytes of a generation, unless it has only one batch.
    fn generation_bytes(&self) -> u64 {
        self.memory.room_beside_state() / CACHE_PART / 2
    }

    fn change<T>(&self, change: impl FnOnce(&mut Generations) -> T) -> T {
        let mut generations = self.generations.lock();
        let before = generations.bytes();
        let outcome = change(&mut generations);
        if generations.bytes() != before {
            self.memory.change(before, generations.bytes());
        }
        outcome
    }
}

impl Generations {
    const fn bytes(&self) -> u64 {
        self.newer.bytes + self.older.bytes
    }

    fn insert(&mut self, key: Key, plain: PlainBatch, generation_bytes: u64) {
        // Two threads may have unpacked the same batch.
        self.newer.remove(&key);
        if self.newer.bytes > 0 && self.newer.bytes + cost(&plain) > generation_bytes {
            self.age();
        }
        self.newer.bytes += cost(&plain);
        self.newer.batches.insert(key, plain);
    }

    fn age(&mut self) {
        self.older = mem::take(&mut self.newer);
    }
}

impl Generation {
    fn remove(&mut self, key: &Key) -> Option<PlainBatch> {
        let plain = self.batches.remove(key)?;
        self.bytes -= cost(&plain);
        Some(plain)
    }
}

fn key_of(stored: &Batch) -> Option<&Key> {
    stored.bytes().first_chunk()
}

fn cost(plain: &PlainBatch) -> u64 {
    plain.len() as u64 + ENTRY_BYTES
}
