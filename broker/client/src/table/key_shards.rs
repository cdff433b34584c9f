//! [`KeyShards`]: decides which shard counts for a key that producers have written to several. It is pure.
//!
//! Records of different shards have no order. So the shards have a fixed precedence, and all tables get the same values in whatever
//! order the shards arrive.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use felix_wire::Partitioner;

use crate::layout::Layout;

/// How much of a key a warning shows.
const MAX_SHOWN_BYTES: usize = 100;

const REMEDY: &str = "The stream's partitioner is kafka (murmur2, as in Java), while librdkafka's default is \
    consistent_random (CRC32). Give all producers the same one, such as partitioner=murmur2_random in librdkafka, and publish \
    the affected keys again";

pub(super) struct KeyShards {
    partitioner: Partitioner,
    /// See [`Layout::counts`].
    counts: Vec<u32>,
    /// The shard that counts, by the hash of the key. Deleted keys stay, or a value in another shard would bring them back.
    chosen: BTreeMap<u64, u32>,
    max_keys: u64,
    has_misplaced_keys: bool,
    warning: Option<String>,
}

impl KeyShards {
    pub(super) fn new(partitioner: Partitioner, counts: Vec<u32>, max_keys: u64) -> Self {
        Self {
            partitioner,
            counts,
            chosen: BTreeMap::new(),
            max_keys,
            has_misplaced_keys: false,
            warning: None,
        }
    }

    fn shards(&self) -> u32 {
        self.counts.last().copied().unwrap_or(1)
    }

    /// Takes the stream's layout if it has grown.
    pub(super) fn follow(&mut self, layout: &Layout) {
        if layout.shards() != self.shards() {
            self.partitioner = layout.partitioner;
            self.counts = layout.counts();
        }
    }

    /// The lowest and the highest count with which the partitioner has chosen `shard` for the key.
    fn counts_for(&self, key: &[u8], shard: u32) -> Option<(u32, u32)> {
        let is_chosen = |count: &u32| self.partitioner.shard_of_key(key, *count).0 == shard;
        let mut counts = self.counts.iter().copied().filter(is_chosen);
        let lowest = counts.next()?;
        Some((lowest, counts.next_back().unwrap_or(lowest)))
    }

    /// The shard of a later count comes first. Within one count that is the partitioner's shard, and then the lowest.
    fn precedence(&self, key: &[u8], shard: u32) -> (Option<u32>, bool, Reverse<u32>) {
        let chosen_with = self.counts_for(key, shard).map(|(_, highest)| highest);
        let added_with = self.counts.iter().copied().find(|count| shard < *count);
        (chosen_with.or(added_with), chosen_with.is_some(), Reverse(shard))
    }

    /// The first reason to doubt the table's values.
    pub(super) fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// Notes a record, and returns whether the table is to apply it.
    pub(super) fn admit(&mut self, key: &[u8], shard: u32) -> bool {
        // Only Kafka's producers choose a key's shard themselves, and other streams refuse their keys.
        if self.partitioner != Partitioner::Kafka || self.shards() == 1 {
            return true;
        }
        self.has_misplaced_keys |= self.counts_for(key, shard).is_none();
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let hash = hasher.finish();

        let Some(&former) = self.chosen.get(&hash) else {
            self.add(hash, shard);
            return true;
        };
        if former == shard {
            return true;
        }
        let chosen = std::cmp::max_by_key(former, shard, |shard| self.precedence(key, *shard));
        self.chosen.insert(hash, chosen);
        if self.warning.is_none() {
            self.warning = self.doubt(key, [former, shard], chosen);
        }
        chosen == shard
    }

    /// The warning for a key that is in two shards, unless a growth has moved it from one to the other.
    fn doubt(&self, key: &[u8], [one, other]: [u32; 2], chosen: u32) -> Option<String> {
        let (cause, remedy) = match self.counts_for(key, one).zip(self.counts_for(key, other)) {
            Some(((from, until), (other_from, other_until))) if until < other_from || other_until < from => {
                return None;
            }
            Some(_) => (
                "the stream's growths have moved it back and forth",
                "Publish the affected keys again",
            ),
            None => ("its producers use different partitioners", REMEDY),
        };
        let key = String::from_utf8_lossy(&key[..key.len().min(MAX_SHOWN_BYTES)]);
        Some(format!(
            "the key {key:?} is in shards {one} and {other}, because {cause}. The table takes it from shard {chosen}, so this \
             value and others may be outdated. {remedy}"
        ))
    }

    fn add(&mut self, hash: u64, shard: u32) {
        if (self.chosen.len() as u64) < self.max_keys {
            self.chosen.insert(hash, shard);
        } else if self.has_misplaced_keys {
            self.warning.get_or_insert_with(|| {
                format!(
                    "some keys are not in the shard that the stream's partitioner chooses, and the table has seen too many keys \
                     to check whether one is in two shards; raise max_bytes. {REMEDY}"
                )
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARDS: u32 = 4;

    /// The shard that lies this far after the partitioner's.
    fn shard(key: &[u8], distance: u32) -> u32 {
        (Partitioner::Kafka.shard_of_key(key, SHARDS).0 + distance) % SHARDS
    }

    /// The shard of the last record that is applied, and whether there is a warning.
    fn outcome(arrivals: &[u32]) -> (Option<u32>, bool) {
        let mut keys = KeyShards::new(Partitioner::Kafka, vec![SHARDS], 10);
        let mut applied = arrivals.to_vec();
        applied.retain(|shard| keys.admit(b"tea", *shard));
        (applied.pop(), keys.warning().is_some())
    }

    #[test]
    fn a_key_that_growths_have_moved_counts_in_its_later_shard() {
        for key in 0..=u8::MAX {
            let [early, late] = [2, 3].map(|count| Partitioner::Kafka.shard_of_key(&[key], count).0);
            let mut keys = KeyShards::new(Partitioner::Kafka, vec![2, 3, 6], 10);
            let applied = [early, late, early].map(|shard| keys.admit(&[key], shard));
            assert_eq!(applied, [true, true, early == late]);
            assert_eq!(keys.warning(), None);
        }
    }

    #[test]
    fn the_order_in_which_shards_arrive_does_not_matter() {
        let [expected, one, other] = [0, 1, 2].map(|distance| shard(b"tea", distance));
        for arrivals in [
            [expected, one, other],
            [one, expected, other],
            [other, one, expected],
        ] {
            assert_eq!(outcome(&arrivals), (Some(expected), true));
        }
        for arrivals in [[one, other], [other, one]] {
            assert_eq!(outcome(&arrivals), (Some(one.min(other)), true));
        }
    }

    #[test]
    fn producers_may_agree_on_another_partitioner() {
        let other = shard(b"tea", 1);
        assert_eq!(outcome(&[other, other]), (Some(other), false));
    }

    #[test]
    fn beyond_its_limit_it_warns_of_any_misplaced_key() {
        let mut keys = KeyShards::new(Partitioner::Kafka, vec![SHARDS], 2);
        for key in [b"a", b"b", b"c"] {
            assert!(keys.admit(key, shard(key, 0)));
        }
        assert_eq!((keys.chosen.len(), keys.warning()), (2, None));
        keys.admit(b"c", shard(b"c", 1));
        assert!(keys.warning().unwrap().contains("raise max_bytes"));
    }
}
