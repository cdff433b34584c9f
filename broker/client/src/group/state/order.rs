//! Decides which prefetched record may begin next, unless its shard has [key order](super::key_order).
//!
//! In an ordered group that is the first record of its shard whose key has no job in progress. An earlier record with the same key
//! would be found first, so each key keeps its order.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::{Settings, State, buffer::Delivery};
use crate::record::Received;

/// The search for a free key ends after this many times `keys_at_once` records. Otherwise a hot key would make it quadratic.
const SEARCH_FACTOR: usize = 4;

/// Stands for a record's key. A collision only makes two keys wait for each other.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(in crate::group) struct KeyHash(u64);

impl Settings {
    /// `None` if the member need not tell keys apart. Records without a key count as one key.
    pub(in crate::group) fn key_hash(&self, record: &Received) -> Option<KeyHash> {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        (self.keys_at_once > 1).then(|| KeyHash(hasher.hash_one(&record.key)))
    }
}

impl State {
    /// The index of a delivery in the buffer, and that of its record which may begin.
    pub(super) fn next_record(&self) -> Option<(usize, usize)> {
        let mut deliveries = self.buffer.deliveries().enumerate();
        deliveries.find_map(|(index, delivery)| Some((index, self.next_record_of(index, delivery)?)))
    }

    fn next_record_of(&self, index: usize, delivery: &Delivery) -> Option<usize> {
        let shard = &self.shards[delivery.shard];
        if !self.is_prepared(shard) {
            return None;
        }
        if !self.settings.is_ordered || shard.in_progress == 0 {
            return Some(0);
        }
        if shard.in_progress >= self.settings.keys_at_once || delivery.is_isolated {
            return None;
        }
        let searched = self.settings.keys_at_once.saturating_mul(SEARCH_FACTOR);
        let is_free = |key| !shard.busy_keys.contains(&key);
        let mut records = delivery.records.iter().take(searched);
        let found = records.position(|record| record.key_hash.is_some_and(is_free))?;
        // After a late ack, a shard may send a second frame. The first one may have the same key beyond its searched part.
        let mut earlier = self.buffer.deliveries().take(index);
        earlier
            .all(|other| other.shard != delivery.shard)
            .then_some(found)
    }
}
