//! Whether one subscriber was given every record exactly once, in order and unchanged. Pure; its counts decide whether a run
//! has passed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::audience::Topic;
use super::keys::Keys;
use super::payload::{BadPayload, Pattern, Stamp};

/// What was wrong with the deliveries, summed over subscribers.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Faults {
    /// Records that the broker said it dropped, by its gaps.
    pub dropped: u64,
    /// Records that never came and that no gap accounts for.
    pub lost: u64,
    /// Records that came more than once.
    pub duplicates: u64,
    /// Records that came after a later one of the same publisher and shard, or through another shard than the first of their key.
    pub reordered: u64,
    /// Records with a byte that is not as it was sent, or that are not benchmark records at all.
    pub corrupt: u64,
}

impl Faults {
    /// Whether every record came once, in order and unchanged.
    pub fn none(&self) -> bool {
        *self == Self::default()
    }

    /// The sum with another subscriber's.
    pub fn plus(self, other: Self) -> Self {
        Self {
            dropped: self.dropped + other.dropped,
            lost: self.lost + other.lost,
            duplicates: self.duplicates + other.duplicates,
            reordered: self.reordered + other.reordered,
            corrupt: self.corrupt + other.corrupt,
        }
    }
}

/// Checks the deliveries of one subscriber, or of all members of a group. It need not know beforehand how many records there will be.
pub struct Verifier {
    pattern: Arc<Pattern>,
    publishers: Vec<Sequences>,
    /// The only topic whose records are due, if there are topics.
    topic: Option<Topic>,
    /// Whether the records of a shard must come in order.
    is_ordered: bool,
    /// For each key, the shard of its first record. Empty unless records have random keys.
    shards_of_keys: Vec<Option<u32>>,
    foreign: u64,
    faults: Faults,
}

impl Verifier {
    /// Expects the values of one run from the given number of publishers.
    pub fn new(pattern: Arc<Pattern>, publishers: usize) -> Self {
        Self {
            pattern,
            publishers: vec![Sequences::default(); publishers],
            topic: None,
            is_ordered: true,
            shards_of_keys: Vec::new(),
            foreign: 0,
            faults: Faults::default(),
        }
    }

    /// Expects only the records of a topic, if one is given. Others are foreign.
    #[must_use]
    pub fn of_topic(self, topic: Option<Topic>) -> Self {
        Self { topic, ..self }
    }

    /// Takes the records in any order.
    #[must_use]
    pub fn in_any_order(self) -> Self {
        Self {
            is_ordered: false,
            ..self
        }
    }

    /// Expects random keys, through [`Self::take_keyed`].
    #[must_use]
    pub fn with_keys(self, keys: Keys) -> Self {
        Self {
            shards_of_keys: vec![None; keys.0 as usize],
            ..self
        }
    }

    /// [`Self::take`] for a record with a random key. Each shard is checked for its order, so a key is in order if it stays in one shard.
    #[inline]
    pub fn take_keyed(&mut self, shard: u32, key: Option<&[u8]>, value: &[u8]) -> Option<Stamp> {
        let stamp = self.take(shard, value)?;
        let number = Keys(self.shards_of_keys.len() as u32).of(stamp.publisher, stamp.sequence);
        if key != Some(&number.to_be_bytes()) {
            self.faults.corrupt += 1;
        } else if *self.shards_of_keys[number as usize].get_or_insert(shard) != shard {
            self.faults.reordered += 1;
        }
        Some(stamp)
    }

    /// Takes one delivered value. Returns its stamp if this is the first delivery of a record of this run.
    #[inline]
    pub fn take(&mut self, shard: u32, value: &[u8]) -> Option<Stamp> {
        let stamp = match self.pattern.read(value) {
            Ok(stamp) => stamp,
            Err(BadPayload::Damaged) => {
                self.faults.corrupt += 1;
                return None;
            }
            Err(BadPayload::Foreign) => {
                self.foreign += 1;
                return None;
            }
            Err(BadPayload::Message) => return None,
        };
        let Some(publisher) = self.publishers.get_mut(stamp.publisher as usize) else {
            self.faults.corrupt += 1;
            return None;
        };
        let Some(index) = self
            .topic
            .map_or(Some(stamp.sequence), |topic| topic.index_of(stamp.sequence))
        else {
            self.foreign += 1;
            return None;
        };
        if !publisher.mark(index) {
            self.faults.duplicates += 1;
            return None;
        }
        self.faults.reordered += u64::from(self.is_ordered && !publisher.follows(shard as usize, index));
        Some(stamp)
    }

    /// Takes a gap: the broker says that `records` were dropped. Where it does not know how many, those that do not come
    /// count as lost.
    pub fn gap(&mut self, records: u64) {
        self.faults.dropped += records;
    }

    /// Records of other runs or topics; they are not counted anywhere else.
    pub fn foreign(&self) -> u64 {
        self.foreign
    }

    /// Returns the faults, given the number of records that each publisher has sent. Without that number, only the records before the
    /// last one that has arrived are due.
    pub fn finish(&self, published: &[u64]) -> Faults {
        let mut missing = 0;
        let mut never_sent = 0;
        for (number, publisher) in self.publishers.iter().enumerate() {
            let published = published.get(number).map_or(publisher.next, |&published| {
                self.topic.map_or(published, |topic| topic.records_of(published))
            });
            missing += publisher.missing_below(published);
            never_sent += publisher.received_from(published);
        }
        Faults {
            lost: missing.saturating_sub(self.faults.dropped),
            corrupt: self.faults.corrupt + never_sent,
            ..self.faults
        }
    }
}

/// Which of one publisher's records have come.
#[derive(Clone, Default)]
struct Sequences {
    /// One more than the highest that has come.
    next: u64,
    /// The ranges below `next` that have not arrived. Each maps its exclusive end to its start, so that a record which fills the start
    /// of a range changes no key. There is one range for each loss, and for each batch on its way through another shard or member.
    missing: BTreeMap<u64, u64>,
    /// For each shard, one more than the highest that has come through it.
    shards: Vec<u64>,
}

impl Sequences {
    /// Records an arrival. Returns whether it is the first of this sequence number.
    fn mark(&mut self, sequence: u64) -> bool {
        if sequence >= self.next {
            if sequence > self.next {
                self.missing.insert(sequence, self.next);
            }
            self.next = sequence + 1;
            return true;
        }
        let range = self.missing.range_mut(sequence + 1..).next();
        let Some((&end, first)) = range.filter(|(_, first)| **first <= sequence) else {
            return false;
        };
        let before = std::mem::replace(first, sequence + 1);
        if sequence + 1 == end {
            self.missing.remove(&end);
        }
        if before < sequence {
            self.missing.insert(sequence, before);
        }
        true
    }

    /// Records an arrival through a shard. Returns whether it is in order there.
    fn follows(&mut self, shard: usize, sequence: u64) -> bool {
        if shard >= self.shards.len() {
            self.shards.resize(shard + 1, 0);
        }
        let follows = sequence >= self.shards[shard];
        if follows {
            self.shards[shard] = sequence + 1;
        }
        follows
    }

    /// Number of missing records below a sequence number.
    fn missing_below(&self, end: u64) -> u64 {
        let ranges = self.missing.iter();
        let missing: u64 = ranges
            .map(|(after, first)| end.min(*after).saturating_sub(*first))
            .sum();
        missing + end.saturating_sub(self.next)
    }

    /// Number of records received from a sequence number on.
    fn received_from(&self, begin: u64) -> u64 {
        let beyond = self.next.saturating_sub(begin);
        beyond.saturating_sub(self.missing_below(self.next) - self.missing_below(begin.min(self.next)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::audience::{Audience, Routing};
    use super::super::payload::{HEADER_BYTES, MESSAGE_PREFIX};
    use super::*;

    fn pattern(run: u32) -> Arc<Pattern> {
        Pattern::new(run, HEADER_BYTES + 8, 1)
    }

    fn value(run: u32, publisher: u32, sequence: u64) -> Vec<u8> {
        pattern(run).values(publisher).write(sequence, sequence).to_vec()
    }

    /// The faults after these deliveries, each given as shard, publisher and sequence number.
    fn verdict(published: &[u64], deliveries: &[(u32, u32, u64)]) -> Faults {
        let mut verifier = Verifier::new(pattern(9), published.len());
        for &(shard, publisher, sequence) in deliveries {
            verifier.take(shard, &value(9, publisher, sequence));
        }
        verifier.finish(published)
    }

    #[test]
    fn everything_once_and_in_order_is_no_fault() {
        assert!(verdict(&[3], &[(0, 0, 0), (0, 0, 1), (0, 0, 2)]).none());
        let shards = [(1, 0, 1), (0, 0, 0), (1, 0, 3), (0, 0, 2)];
        assert!(verdict(&[4], &shards).none(), "order holds within a shard");
        let publishers = [(0, 0, 0), (0, 1, 0), (0, 0, 1), (0, 1, 1)];
        assert!(verdict(&[2, 2], &publishers).none(), "and within a publisher");
    }

    #[test]
    fn each_fault_is_counted_as_itself() {
        let none = Faults::default();
        let faults = [
            (verdict(&[3], &[(0, 0, 0), (0, 0, 2)]), Faults { lost: 1, ..none }),
            (verdict(&[3], &[(0, 0, 0)]), Faults { lost: 2, ..none }),
            (
                verdict(&[2], &[(0, 0, 0), (0, 0, 1), (0, 0, 0)]),
                Faults {
                    duplicates: 1,
                    ..none
                },
            ),
            (
                verdict(&[2], &[(0, 0, 1), (0, 0, 0)]),
                Faults { reordered: 1, ..none },
            ),
            (
                verdict(&[1], &[(0, 0, 0), (0, 0, 5)]),
                Faults { corrupt: 1, ..none },
            ),
            (
                verdict(&[1], &[(0, 0, 0), (0, 7, 0)]),
                Faults { corrupt: 1, ..none },
            ),
        ];
        for (found, expected) in faults {
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn without_the_number_of_published_records_only_those_that_were_skipped_are_lost() {
        let mut verifier = Verifier::new(pattern(9), 2);
        for sequence in [0, 3] {
            verifier.take(0, &value(9, 0, sequence));
        }
        let faults = verifier.finish(&[]);
        assert_eq!((faults.lost, faults.corrupt), (2, 0));
    }

    #[test]
    fn a_gap_explains_what_is_missing_and_still_fails() {
        let mut verifier = Verifier::new(pattern(9), 1);
        verifier.take(0, &value(9, 0, 0));
        verifier.gap(8);
        verifier.take(0, &value(9, 0, 9));
        let dropped = Faults {
            dropped: 8,
            ..Faults::default()
        };
        assert_eq!(verifier.finish(&[10]), dropped);
    }

    #[test]
    fn changed_and_foreign_records_are_told_apart() {
        let mut verifier = Verifier::new(pattern(9), 1);
        assert_eq!(verifier.take(0, &value(8, 0, 0)), None);
        let mut changed = value(9, 0, 1);
        changed[HEADER_BYTES] ^= 0x80;
        assert_eq!(verifier.take(0, &changed), None);
        assert_eq!(verifier.take(0, b"short"), None);
        assert_eq!(verifier.take(0, &[MESSAGE_PREFIX, b"{}"].concat()), None);
        assert_eq!(verifier.foreign(), 1);
        let faults = Faults {
            lost: 2,
            corrupt: 2,
            ..Faults::default()
        };
        assert_eq!(verifier.finish(&[2]), faults);
    }

    #[test]
    fn a_subscriber_of_a_topic_is_due_its_records_alone() {
        let audience = Audience {
            routing: Routing::Topics(3),
            subscribers: 3,
            before: 0,
        };
        let mut verifier = Verifier::new(pattern(9), 1).of_topic(audience.topic_of(1));
        let taken = [1, 2, 7].map(|sequence| verifier.take(0, &value(9, 0, sequence)).is_some());
        assert_eq!((taken, verifier.foreign()), ([true, false, true], 1));
        assert_eq!(
            verifier.finish(&[10]),
            Faults {
                lost: 1,
                ..Faults::default()
            }
        );
    }

    #[test]
    fn a_key_must_be_unchanged_stay_in_its_shard_and_keep_its_order() {
        let faults = |deliveries: [(u32, u64, u64); 2]| {
            let mut verifier = Verifier::new(pattern(9), 1).with_keys(Keys(1));
            for (shard, key, sequence) in deliveries {
                verifier.take_keyed(shard, Some(&key.to_be_bytes()), &value(9, 0, sequence));
            }
            verifier.finish(&[2])
        };
        let none = Faults::default();
        assert_eq!(faults([(3, 0, 0), (3, 0, 1)]), none);
        assert_eq!(faults([(3, 0, 0), (3, 7, 1)]), Faults { corrupt: 1, ..none });
        assert_eq!(faults([(3, 0, 1), (3, 0, 0)]), Faults { reordered: 1, ..none });
        assert_eq!(faults([(3, 0, 1), (4, 0, 0)]), Faults { reordered: 1, ..none });
    }

    proptest! {
        #[test]
        fn sequences_agree_with_a_set(marks in prop::collection::vec(0_u64..40, 0..80), end in 0_u64..50) {
            let mut sequences = Sequences::default();
            let mut set = std::collections::BTreeSet::new();
            for mark in marks {
                prop_assert_eq!(sequences.mark(mark), set.insert(mark));
            }
            let below = set.range(..end).count() as u64;
            prop_assert_eq!(sequences.missing_below(end), end - below);
            prop_assert_eq!(sequences.received_from(end), set.len() as u64 - below);
        }
    }
}
