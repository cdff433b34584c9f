//! [`KeyShards`]: where the latest record of each key is. That decides whether a record replaces one in another shard, and whether
//! records were lost after it. It is pure.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use felix_wire::{Offset, ShardId};

use crate::error::TableError;
use crate::key_order::Place;
use crate::layout::Layout;

use super::entries::OVERHEAD_BYTES;

/// How much of a key a message shows.
const MAX_SHOWN_BYTES: usize = 100;

/// A record that no other is known to have replaced.
struct Candidate {
    place: Place,
    /// The hash of its value.
    value: u64,
}

/// It keeps nothing for a stream whose keys stay in their shards, unless that has gaps.
#[derive(Default)]
pub(super) struct KeyShards {
    /// By the hash of the key. Deleted keys stay, or a value in another shard would bring them back.
    candidates: BTreeMap<u64, Vec<Candidate>>,
    /// The keys whose candidates have different values, by their hash.
    undecided: BTreeMap<u64, String>,
    /// The end of the last gap of each shard that has one.
    gap_ends: BTreeMap<ShardId, Offset>,
    max_bytes: u64,
    /// Some keys have found no room in `candidates`.
    is_incomplete: bool,
    /// Some keys are not where Felix's publishers put them now, so a key may be in two shards.
    has_misplaced_keys: bool,
    warning: Option<String>,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

fn shown(key: &[u8]) -> String {
    String::from_utf8_lossy(&key[..key.len().min(MAX_SHOWN_BYTES)]).into_owned()
}

impl KeyShards {
    /// `max_bytes` is the limit of the table.
    pub(super) fn new(max_bytes: u64) -> Self {
        Self {
            max_bytes,
            ..Self::default()
        }
    }

    /// Names the first key that was found in two shards, unless a growth has moved it in order.
    pub(super) fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    pub(super) fn add_gap(&mut self, shard: ShardId, end: Offset) {
        self.gap_ends.insert(shard, end);
    }

    /// Notes a record, and returns whether the table is to apply it. A deletion has no value.
    pub(super) fn admit(
        &mut self,
        layout: &Layout,
        key: &[u8],
        value: Option<&[u8]>,
        place: Place,
    ) -> Result<bool, TableError> {
        if !layout.has_keys_anywhere() && self.gap_ends.is_empty() {
            return Ok(true);
        }
        let key_hash = hash(key);
        let is_full = self.candidates.len() as u64 >= self.max_bytes / OVERHEAD_BYTES;
        let has_room = !is_full || self.candidates.contains_key(&key_hash);
        self.is_incomplete |= !has_room;
        self.has_misplaced_keys |= layout.has_keys_anywhere()
            && layout.partitioner.shard_of_key(key, layout.shards()) != place.shard;
        if self.is_incomplete && self.has_misplaced_keys {
            return Err(TableError::TooLarge {
                max_bytes: self.max_bytes,
                keys: self.candidates.len(),
            });
        }
        if !has_room {
            return Ok(true);
        }
        let value = hash(value);
        let record = Candidate { place, value };
        if layout.has_keys_anywhere() {
            return Ok(self.compete(layout, key, record));
        }
        // The subscription yields the records of a key in their order.
        self.candidates.insert(key_hash, vec![record]);
        Ok(true)
    }

    /// Returns false if a record in another shard has replaced this one.
    fn compete(&mut self, layout: &Layout, key: &[u8], record: Candidate) -> bool {
        let (key_hash, growths) = (hash(key), &layout.growths);
        let Candidate { place, value } = record;
        let path = growths.path_of(key, layout.partitioner);
        let candidates = self
            .candidates
            .entry(key_hash)
            .or_insert_with(|| Vec::with_capacity(1));
        for rival in candidates.iter().filter(|rival| rival.place.shard != place.shard) {
            let rival = rival.place;
            if !rival.is_below_cut_of(place.shard, growths) && !place.is_below_cut_of(rival.shard, growths) {
                self.warning
                    .get_or_insert_with(|| warning(key, rival.shard, place.shard));
            }
            if place.is_before(&rival, growths, &path) {
                return false;
            }
        }
        candidates.retain(|rival| {
            rival.place.shard != place.shard && !rival.place.is_before(&place, growths, &path)
        });
        if candidates.iter().all(|rival| rival.value == value) {
            self.undecided.remove(&key_hash);
        } else {
            self.undecided.insert(key_hash, shown(key));
        }
        candidates.push(record);
        true
    }

    /// Fails if the value of a key depends on an order that is unknown. A later record of the key may end that.
    pub(super) fn check_decided(&self) -> Result<(), TableError> {
        let first = self.undecided.values().next();
        first.map_or(Ok(()), |key| {
            Err(TableError::KeyWithoutOrder { key: key.clone() })
        })
    }

    /// See [`Entry::after_gap`](crate::Entry::after_gap). It passes the key's shards as a get does.
    pub(super) fn is_after_gap(&self, layout: &Layout, key: &[u8]) -> bool {
        if self.gap_ends.is_empty() {
            return false;
        }
        let candidates = self.candidates.get(&hash(key)).map_or(&[][..], Vec::as_slice);
        for shard in layout.shards_of_key(key) {
            let own = candidates.iter().find(|candidate| candidate.place.shard == shard);
            let is_later = |end: &Offset| own.is_none_or(|own| own.place.offset < *end);
            if self.gap_ends.get(&shard).is_some_and(is_later) {
                return true;
            }
            if own.is_some() && !layout.has_keys_anywhere() {
                break;
            }
        }
        false
    }
}

fn warning(key: &[u8], one: ShardId, other: ShardId) -> String {
    let key = shown(key);
    format!(
        "the key {key:?} is in shards {one} and {other}. The table takes the later record. Unless added shards have moved the key, \
         it cannot be opened once compaction has dropped their append times. Give all producers Java's partitioner, which is \
         partitioner=murmur2_random in librdkafka"
    )
}

#[cfg(test)]
mod tests {
    use felix_wire::{Growth, Incarnation, Metadata, Partitioner, StreamClass, StreamName};

    use super::*;
    use crate::key_order::tests::{compacted, exact};

    fn layout(partitioner: Partitioner, shards: u32) -> Layout {
        let metadata = Metadata {
            stream: StreamName::new("menu").unwrap(),
            incarnation: Incarnation(1),
            class: StreamClass::Durable,
            shards,
        };
        Layout::new(metadata, partitioner)
    }

    /// The shard whose record the table has in the end. Each shard has a value of its own.
    fn outcome(arrivals: &[Place]) -> Result<Option<u32>, TableError> {
        let (mut keys, layout) = (KeyShards::new(u64::MAX), layout(Partitioner::Kafka, 4));
        let mut applied = None;
        for place in arrivals {
            if keys.admit(&layout, b"tea", Some(&place.shard.0.to_le_bytes()), *place)? {
                applied = Some(place.shard.0);
            }
        }
        keys.check_decided().map(|()| applied)
    }

    #[test]
    fn the_order_in_which_shards_arrive_does_not_matter() {
        let mut arrivals = [exact(0, 1), compacted(1, 2), exact(2, 3)];
        for _ in 0..2 {
            for _ in 0..3 {
                assert_eq!(outcome(&arrivals).unwrap(), Some(2));
                arrivals.rotate_left(1);
            }
            arrivals.reverse();
        }
    }

    #[test]
    fn records_without_an_order_fail_the_table() {
        for arrivals in [[exact(0, 1), compacted(1, 2)], [exact(0, 2), exact(1, 2)]] {
            assert!(matches!(
                outcome(&arrivals),
                Err(TableError::KeyWithoutOrder { .. })
            ));
        }
    }

    #[test]
    fn beyond_its_limit_it_fails_at_any_misplaced_key() {
        let (mut keys, layout) = (KeyShards::new(2 * OVERHEAD_BYTES), layout(Partitioner::Kafka, 4));
        let mut admit = |key: &[u8], distance| {
            let shard = (layout.shards_of_key(key)[0].0 + distance) % 4;
            keys.admit(&layout, key, None, exact(shard, 1))
        };
        for key in [b"a", b"b", b"c"] {
            assert!(admit(key, 0).unwrap());
        }
        assert!(matches!(admit(b"c", 1), Err(TableError::TooLarge { .. })));
    }

    #[test]
    fn a_gap_concerns_a_key_until_it_is_written_again() {
        let mut layout = layout(Partitioner::Felix, 2);
        let cuts = vec![Some(Offset(20))];
        layout.growths.0.push(Growth { from: 1, to: 2, cuts });
        for key in (0..8).map(|key| [key]) {
            let mut keys = KeyShards::new(u64::MAX);
            keys.admit(&layout, &key, Some(b"1"), exact(0, 1)).unwrap();
            assert!(!keys.is_after_gap(&layout, &key));
            keys.add_gap(ShardId(0), Offset(10));
            assert!(keys.is_after_gap(&layout, &key));
            let present = layout.shards_of_key(&key)[0];
            keys.admit(&layout, &key, None, exact(present.0, 10)).unwrap();
            assert!(!keys.is_after_gap(&layout, &key));
        }
    }
}
