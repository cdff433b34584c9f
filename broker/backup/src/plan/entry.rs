//! Decides what a run records of a stream: which offsets the backup keeps, and which positions are safe to restore.

use std::{collections::BTreeMap, ops::Range};

use jiff::Timestamp;

use super::{offsets, work};
use crate::format::manifest::{Entry, Loss, Shard};

/// The offsets that the backup of a shard gets. `kept` are those that the shard has now, and `previous` is its last backup.
///
/// The backup follows the shard's first offset, which retention and deletions move. A lost volume moves it too, so the backup then keeps
/// the lost records until retention would have removed them by `steady_time`. A deletion does not remove them, because the program that
/// deletes what it has processed may never have seen them.
pub(crate) fn shard(
    entry: &Entry,
    kept: Range<u64>,
    previous: Option<&Shard>,
    steady_time: Timestamp,
) -> Shard {
    let first = if entry.is_compacted() { 0 } else { kept.start };
    let mut shard = Shard {
        first: first.min(kept.end),
        end: kept.end,
        ..Shard::default()
    };
    let Some(previous) = previous else {
        return shard;
    };
    // Replicas remove their segments independently.
    shard.first = first.max(previous.first).min(kept.end);
    shard.first_copied = previous.first_copied;
    shard.loss = previous.loss;
    if offsets::has_lost_volume(entry, previous.end, kept.end) && previous.bytes > 0 {
        shard.loss = Some(Loss {
            end: previous.end,
            bytes: previous.bytes,
            time: entry.time.max(previous.last_time()),
        });
    }
    if let Some(loss) = shard.loss.filter(|loss| shard.first >= loss.end) {
        let added = previous.bytes.saturating_sub(loss.bytes);
        let is_full = entry.retention_bytes().is_some_and(|limit| added >= limit);
        if is_full || entry.has_expired(loss.time, steady_time) {
            shard.loss = None;
        } else {
            shard.first = previous.first;
        }
    }
    shard.compressed_below = previous.compressed_below.filter(|end| *end > shard.first);
    shard.unpacked_below = previous.unpacked_below.filter(|end| *end > shard.first);
    shard
}

/// Marks the shards of an `entry` of release 0.4.0 in which that run may have copied compressed batches, which it gets plain.
pub(crate) fn mark_unpacked(entry: &mut Entry, previous: Option<&Entry>) {
    if !entry.has_codec() && !previous.is_some_and(Entry::has_codec) {
        return;
    }
    for (number, shard) in entry.shards.iter_mut().enumerate() {
        let earlier = previous.and_then(|previous| previous.copied(number));
        let copied_from = shard.first.max(earlier.map_or(0, |earlier| earlier.end));
        if copied_from < shard.end {
            shard.unpacked_below = Some(shard.end);
        }
    }
}

/// Completes an `entry` of release 0.4.0 with what a later release would have kept of the `previous` one. Release 0.4.0 dropped the
/// records of a lost volume from its manifest at once, but their objects stay as long as `previous` does.
pub(crate) fn carry_over(entry: &mut Entry, previous: &Entry) {
    let steady_time = previous.time.min(entry.time);
    for number in 0..entry.shards.len() {
        let Some(earlier) = previous.copied(number) else {
            continue;
        };
        let own = entry.shards[number];
        let kept = shard(entry, own.first..own.end, Some(earlier), steady_time);
        let has_same_folder = entry.folder(number) == previous.folder(number);
        let own = &mut entry.shards[number];
        own.first_copied = kept.first_copied;
        own.unpacked_below = own.unpacked_below.max(kept.unpacked_below);
        if let Some(loss) = kept.loss
            && has_same_folder
        {
            if kept.first < own.first {
                own.bytes += loss.bytes;
            }
            own.first = kept.first;
            own.loss = kept.loss;
        }
    }
    hold_back_positions(entry, Some(previous), true);
}

/// Moves the positions of `entry` back to those of `previous` where a restore would skip work otherwise. That is so for all of them
/// unless the run `is_complete`, because a shard that has failed may have the results of any consumer's work. And a consumer that was
/// moved past lost records has to get them when they are restored.
pub(crate) fn hold_back_positions(entry: &mut Entry, previous: Option<&Entry>, is_complete: bool) {
    if !is_complete {
        let firsts = Vec::from_iter(entry.shards.iter().map(|shard| shard.first));
        work::mark_overtaken_since(entry, previous);
        move_back(
            entry,
            previous,
            &vec![u64::MAX; firsts.len()],
            |number, earlier| Some(earlier.unwrap_or(firsts[number])),
        );
    }
    if let Some(previous) = previous {
        let lost_ends = entry
            .shards
            .iter()
            .map(|shard| shard.loss.map_or(0, |loss| loss.end));
        let lost_ends = Vec::from_iter(lost_ends);
        hold_back_before(entry, previous, &lost_ends);
        hold_back_new_consumers(entry, previous, &lost_ends);
    }
}

/// A consumer that first appears together with a loss may be older than that loss. It may have finished none of the lost records, so it
/// counts as having been at the first one.
fn hold_back_new_consumers(entry: &mut Entry, previous: &Entry, lost_ends: &[u64]) {
    let mut positions = Vec::new();
    for (shard, lost_end) in previous.shards.iter().zip(lost_ends) {
        let is_new_loss = shard.end == *lost_end;
        positions.push(if is_new_loss { shard.first } else { *lost_end });
    }
    let mut assumed = Entry::default();
    for name in entry.subscriptions.keys() {
        if !previous.subscriptions.contains_key(name) {
            assumed.subscriptions.insert(name.clone(), positions.clone());
        }
    }
    for (name, group) in &entry.groups {
        if !previous.groups.contains_key(name) {
            let mut group = group.clone();
            group.positions.clone_from(&positions);
            group.unfinished.clear();
            assumed.groups.insert(name.clone(), group);
        }
    }
    hold_back_before(entry, &assumed, lost_ends);
}

/// Gives each consumer its position in `previous` where that is among the lost offsets. `lost_ends` has their end for each shard.
pub(super) fn hold_back_before(entry: &mut Entry, previous: &Entry, lost_ends: &[u64]) {
    let ends = lost_ends.iter().zip(&entry.shards);
    let kept_from =
        Vec::from_iter(ends.map(|(lost_end, shard)| offsets::beyond_lost_records(*lost_end, shard.end)));
    move_back(entry, Some(previous), &kept_from, |number, earlier| {
        earlier.filter(|earlier| *earlier < lost_ends[number])
    });
    let has_work = |positions: &[u64]| {
        positions
            .iter()
            .zip(lost_ends)
            .any(|(position, end)| position < end)
    };
    keep_lost(&mut entry.subscriptions, &previous.subscriptions, |positions| {
        has_work(positions)
    });
    keep_lost(&mut entry.groups, &previous.groups, |group| {
        // A group that had finished all would otherwise be created again, and might begin at the first record.
        let mut shards = group.positions.iter().zip(lost_ends);
        shards.any(|(position, end)| *end > 0 && position <= end)
    });
}

/// Lowers each position to its `limit`, which gets the number of the shard and the consumer's position in `previous`.
/// Shared groups keep what they have done from each shard's offset in `kept_from` on.
fn move_back(
    entry: &mut Entry,
    previous: Option<&Entry>,
    kept_from: &[u64],
    limit: impl Fn(usize, Option<u64>) -> Option<u64>,
) {
    let shards = entry.shards.len();
    for (name, positions) in &mut entry.subscriptions {
        let earlier = previous.and_then(|previous| previous.subscriptions.get(name));
        for (number, position) in positions.iter_mut().enumerate().take(shards) {
            if let Some(limit) = limit(number, earlier.and_then(|earlier| earlier.get(number).copied())) {
                *position = limit.min(*position);
            }
        }
    }
    for (name, group) in &mut entry.groups {
        let earlier = previous.and_then(|previous| previous.groups.get(name));
        for (number, kept_from) in kept_from.iter().enumerate() {
            let position = earlier.and_then(|earlier| earlier.positions.get(number).copied());
            if let Some(limit) = limit(number, position) {
                group.move_back(number, limit, earlier, *kept_from);
            }
        }
    }
}

/// Keeps the consumers that were lost with a volume. Their number never exceeds that of the earlier backup, so it stays within the
/// brokers' limit.
fn keep_lost<T: Clone>(
    consumers: &mut BTreeMap<String, T>,
    earlier: &BTreeMap<String, T>,
    has_work: impl Fn(&T) -> bool,
) {
    for (name, consumer) in earlier {
        if consumers.len() < earlier.len() && has_work(consumer) {
            consumers.entry(name.clone()).or_insert_with(|| consumer.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const EPOCH: u64 = 1_000_000_000_000_000;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn lost_records_stay_until_their_age_or_newer_records_remove_them() {
        let entry = Entry {
            time: at(100),
            spec: json!({ "retention": { "ageSeconds": 60, "bytes": 1000 } }),
            ..Entry::default()
        };
        let before = Shard {
            first: 3,
            end: 10,
            bytes: 700,
            ..Shard::default()
        };
        assert_eq!(shard(&entry, 12..20, Some(&before), at(100)).first, 12);
        let lost = shard(&entry, EPOCH..EPOCH + 1, Some(&before), at(100));
        for (bytes, second, first) in [(1699, 159, 3), (1700, 100, EPOCH), (700, 160, EPOCH)] {
            let next = shard(
                &entry,
                EPOCH..EPOCH + 2,
                Some(&Shard { bytes, ..lost }),
                at(second),
            );
            assert_eq!((next.first, next.loss.is_some()), (first, first == 3));
        }
    }

    #[test]
    fn a_backup_counts_as_compressed_until_retention_has_removed_those_batches() {
        let compressed = Shard {
            end: 10,
            compressed_below: Some(10),
            ..Shard::default()
        };
        for (first, expected) in [(9, Some(10)), (10, None)] {
            let next = shard(&Entry::default(), first..20, Some(&compressed), at(0));
            assert_eq!(next.compressed_below, expected);
        }
    }

    #[test]
    fn what_0_4_has_copied_of_a_stream_with_a_codec_stays_marked_until_retention_has_removed_it() {
        let entry = |codec: Option<&str>, end| Entry {
            spec: json!({ "compression": codec }),
            shards: vec![Shard {
                end,
                ..Shard::default()
            }],
            ..Entry::default()
        };
        // The codec and the end that each run of 0.4.0 finds, and the mark after it.
        let mut previous: Option<Entry> = None;
        for (codec, end, expected) in [
            (None, 10, None),
            (Some("zstd"), 10, None),
            (Some("zstd"), 20, Some(20)),
            (None, 30, Some(30)),
            (None, 40, Some(30)),
        ] {
            let mut next = entry(codec, end);
            mark_unpacked(&mut next, previous.as_ref());
            if let Some(previous) = &previous {
                carry_over(&mut next, previous);
            }
            assert_eq!(next.shards[0].unpacked_below, expected, "{end}");
            previous = Some(next);
        }
        let last = previous.unwrap().shards[0];
        for (first, expected) in [(29, Some(30)), (30, None)] {
            let later = shard(&entry(Some("zstd"), 50), first..50, Some(&last), at(0));
            assert_eq!(later.unpacked_below, expected);
        }
    }

    #[test]
    fn consumers_that_had_not_finished_the_lost_records_stay_before_them() {
        let entry = |positions: &[(&str, u64)]| Entry {
            shards: vec![Shard {
                loss: Some(Loss {
                    end: 10,
                    bytes: 1,
                    time: at(0),
                }),
                ..Shard::default()
            }],
            subscriptions: positions
                .iter()
                .map(|(name, at)| ((*name).to_owned(), vec![*at]))
                .collect(),
            ..Entry::default()
        };
        let previous = entry(&[("behind", 4), ("finished", 10), ("lost", 7)]);
        let mut next = entry(&[("behind", EPOCH), ("finished", EPOCH)]);
        hold_back_positions(&mut next, Some(&previous), true);
        assert_eq!(next, entry(&[("behind", 4), ("finished", EPOCH), ("lost", 7)]));
    }

    #[test]
    fn a_new_consumer_gets_lost_records_unless_it_came_after_the_loss() {
        for (previous_end, expected) in [(10, 3), (EPOCH, EPOCH)] {
            let previous = Entry {
                shards: vec![Shard {
                    first: 3,
                    end: previous_end,
                    ..Shard::default()
                }],
                ..Entry::default()
            };
            let mut next = previous.clone();
            next.shards[0].end = EPOCH;
            next.shards[0].loss = Some(Loss {
                end: 10,
                bytes: 1,
                time: at(0),
            });
            next.subscriptions.insert("new".to_owned(), vec![EPOCH]);
            hold_back_positions(&mut next, Some(&previous), true);
            assert_eq!(next.subscriptions["new"], [expected]);
        }
    }
}
