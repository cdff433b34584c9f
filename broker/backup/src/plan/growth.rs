//! Decides what backups make of a stream that has grown.
//!
//! An added shard counts as having been empty in all earlier backups, with each consumer at offset 0. So two backups are brought to
//! the same number of shards, and all other rules then compare them shard by shard.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::{GroupKind, Growth};
use jiff::Timestamp;

use super::jobs::all_from;
use crate::format::manifest::{Entry, Shard};

/// The offset in a parent up to which a reader has to come before it reads an added shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cut {
    pub(crate) parent: usize,
    pub(crate) offset: u64,
}

impl Entry {
    /// Gives it these `growths` in place of its own, and adds or removes shards to match.
    pub(crate) fn set_growths(&mut self, growths: &[Growth]) {
        let count = match (growths.last(), self.growths.first()) {
            (Some(last), _) => last.to as usize,
            (None, Some(first)) => first.from as usize,
            (None, None) => return,
        };
        self.growths = growths.to_vec();
        self.spec["shards"] = count.into();
        let empty = Shard {
            first_copied: Some(0),
            ..Shard::default()
        };
        self.shards.resize(count, empty);
        for positions in self.subscriptions.values_mut() {
            positions.resize(count, 0);
        }
        for group in self.groups.values_mut() {
            // A group of Kafka's clients without any commit gets none by a growth.
            if group.uncommitted.len() == group.positions.len() {
                group.uncommitted = (0..count).collect();
            }
            group.positions.resize(count, 0);
        }
    }

    /// A copy after [`Self::set_growths`].
    pub(crate) fn with_growths(&self, growths: &[Growth]) -> Self {
        let mut entry = self.clone();
        entry.set_growths(growths);
        entry
    }

    /// The first of its growths that is not among the `others`. A growth to the same count at another time has added other shards.
    pub(crate) fn first_growth_beside(&self, others: &[Growth]) -> Option<&Growth> {
        let is_known = |own: &Growth| {
            others
                .iter()
                .any(|other| (other.to, other.at_ms) == (own.to, own.at_ms))
        };
        self.growths.iter().find(|own| !is_known(own))
    }

    /// The shards that wait for a known cut, in rising order.
    fn cuts(&self) -> Vec<(usize, Cut)> {
        let mut cuts = Vec::new();
        for growth in &self.growths {
            let parents = growth.cuts.iter().enumerate().cycle();
            for (number, (parent, offset)) in (growth.from..growth.to).zip(parents) {
                cuts.extend(offset.map(|offset| (number as usize, Cut { parent, offset })));
            }
        }
        cuts
    }
}

/// Splits the growths of the backup `after` the time `until` into those up to that time and the later ones.
pub(super) fn split_at_time<'a>(
    after: &'a Entry,
    before: Option<&Entry>,
    until: Timestamp,
) -> (&'a [Growth], &'a [Growth]) {
    // The clocks of two brokers may differ. But consumers may have positions in all shards of the backup before.
    let known = before.map_or(0, |before| before.shards.len());
    let is_past = |growth: &Growth| growth.to as usize <= known || time_of(growth) <= until;
    let last = after.growths.iter().rposition(is_past);
    after.growths.split_at(last.map_or(0, |index| index + 1))
}

/// The note for a restore that ends before this growth.
pub(super) fn note_on_later(growth: &Growth) -> String {
    format!(
        "its number of shards is {}, because it has grown to {} only at {}",
        growth.from,
        growth.to,
        time_of(growth)
    )
}

fn time_of(growth: &Growth) -> Timestamp {
    Timestamp::from_millisecond(growth.at_ms as i64).unwrap_or_default()
}

/// The cuts that a named subscription or an ordered group has not reached.
pub(crate) fn unreached_cuts(entry: &Entry) -> BTreeSet<Cut> {
    let ordered = entry
        .groups
        .values()
        .filter(|group| group.kind == GroupKind::Ordered);
    let consumers = entry
        .subscriptions
        .values()
        .chain(ordered.map(|group| &group.positions));
    let mut cuts = BTreeSet::from_iter(entry.cuts().into_iter().map(|(_, cut)| cut));
    cuts.retain(|cut| {
        consumers
            .clone()
            .any(|positions| positions[cut.parent] < cut.offset)
    });
    cuts
}

/// Lets each consumer with a promise of order begin an added shard again if it will get earlier records of that shard's keys.
/// Otherwise it would end with a key's older record. That can happen because a run reads the positions shard by shard, and moves them
/// back after a lost volume.
///
/// `record_ends` has the offset after the last record before each of the [`unreached_cuts`].
pub(crate) fn keep_key_order(entry: &mut Entry, record_ends: &BTreeMap<Cut, u64>) {
    let cuts = entry.cuts();
    let waiting = |positions: &[u64]| {
        let mut waiting = BTreeSet::new();
        for (number, cut) in &cuts {
            let is_behind = record_ends
                .get(cut)
                .is_some_and(|end| positions[cut.parent] < *end);
            if is_behind || waiting.contains(&cut.parent) {
                waiting.insert(*number);
            }
        }
        waiting
    };
    for positions in entry.subscriptions.values_mut() {
        for number in waiting(positions) {
            positions[number] = positions[number].min(entry.shards[number].first);
        }
    }
    for group in entry
        .groups
        .values_mut()
        .filter(|group| group.kind == GroupKind::Ordered)
    {
        for number in waiting(&group.positions) {
            let position = group.positions[number].min(entry.shards[number].first);
            group.set_jobs(number, all_from(position));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{format::manifest::Group, plan::commits};

    /// From one shard to two at second 10, and to four at second 20.
    fn growths() -> [Growth; 2] {
        [(1, vec![Some(5)]), (2, vec![Some(9), Some(3)])].map(|(from, cuts)| Growth {
            from,
            to: 2 * from,
            at_ms: u64::from(from) * 10_000,
            keeps_ids: false,
            cuts,
        })
    }

    fn group(kind: GroupKind, positions: &[u64]) -> Group {
        Group {
            kind,
            positions: positions.to_vec(),
            ..Group::default()
        }
    }

    #[test]
    fn only_a_kafka_group_with_a_commit_begins_added_shards_at_0() {
        let mut entry = Entry::default();
        let mut kafka = group(GroupKind::Kafka, &[4]);
        entry.groups.insert("kafka:billing".into(), kafka.clone());
        kafka.uncommitted.insert(0);
        entry.groups.insert("kafka:cache".into(), kafka);
        entry.set_growths(&growths()[..1]);
        assert_eq!(commits::of_entry(&entry), [("billing", vec![Some(4), Some(0)])]);
    }

    #[test]
    fn a_growth_is_past_by_its_time_or_if_the_earlier_backup_has_it() {
        let after = Entry::default().with_growths(&growths());
        let before = after.with_growths(&growths()[..1]);
        for (before, second, past) in [(None, 9, 0), (None, 10, 1), (None, 20, 2), (Some(&before), 9, 1)] {
            let until = Timestamp::from_second(second).unwrap();
            assert_eq!(split_at_time(&after, before, until).0, &growths()[..past]);
        }
    }

    #[test]
    fn a_repeated_growth_is_another_one() {
        let entry = Entry::default().with_growths(&growths());
        let mut others = growths();
        others[1].cuts.fill(None);
        assert_eq!(entry.first_growth_beside(&others), None);
        others[1].at_ms += 1;
        assert_eq!(entry.first_growth_beside(&others), Some(&growths()[1]));
    }

    #[test]
    fn a_consumer_that_repeats_records_before_a_cut_repeats_the_shards_after_it() {
        for (positions, expected) in [
            ([3, 7, 7, 7], [3, 0, 0, 0]),
            ([4, 7, 7, 7], [4, 7, 0, 7]),
            ([8, 1, 7, 7], [8, 1, 7, 0]),
            ([8, 2, 7, 7], [8, 2, 7, 7]),
        ] {
            let mut entry = Entry::default().with_growths(&growths());
            entry.subscriptions.insert("audit".into(), positions.to_vec());
            entry
                .groups
                .insert("ordered".into(), group(GroupKind::Ordered, &positions));
            entry
                .groups
                .insert("shared".into(), group(GroupKind::Shared, &positions));
            // A control batch has the last offset before each cut.
            let record_ends = unreached_cuts(&entry)
                .into_iter()
                .map(|cut| (cut, cut.offset - 1));
            keep_key_order(&mut entry, &record_ends.collect());
            assert_eq!(entry.subscriptions["audit"], expected);
            assert_eq!(entry.groups["ordered"].positions, expected);
            assert_eq!(entry.groups["shared"].positions, positions);
        }
    }
}
