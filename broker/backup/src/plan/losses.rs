//! Finds the spans of time whose records may have been lost with a volume before a run could copy them.
//!
//! A restore makes its offset jump before the stream's first backup. So a jump between two backups is a lost volume, unless crashes have made it.

use jiff::Timestamp;

use super::{gaps, history::Backups, offsets, origins::is_full};
use crate::format::manifest::Entry;

/// The time from a shard's last backup before it lost its volume to the first one after that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostSpan {
    shard: usize,
    /// The end of the earlier backup, or 0 if there was none.
    offset: u64,
    /// `None` if the earlier backup has been pruned.
    from: Option<Timestamp>,
    to: Timestamp,
}

impl LostSpan {
    /// The losses that `entry` shows, and that the `previous` backup in the store did not.
    pub(super) fn all(entry: &Entry, previous: Option<&Entry>) -> Vec<Self> {
        (0..entry.shards.len())
            .filter_map(|number| Self::find(entry, previous, number))
            .collect()
    }

    fn find(entry: &Entry, previous: Option<&Entry>, number: usize) -> Option<Self> {
        let shard = entry.copied(number)?;
        let since = |offset, from| Self {
            shard: number,
            offset,
            from: Some(from),
            to: entry.time.max(from),
        };
        if let Some(previous) = previous
            && let Some(earlier) = previous.copied(number)
        {
            let from = earlier.as_of.unwrap_or(previous.time);
            return offsets::has_lost_volume(entry, earlier.end, shard.end).then(|| since(earlier.end, from));
        }
        // A shard that has lost its volume before its first backup begins with an epoch.
        let first = shard.first_copied.unwrap_or(shard.first);
        let begins_after_loss =
            first > 0 && offsets::begins_epoch(first) && (entry.is_compacted() || first == shard.first);
        Self::recorded(entry, number).or_else(|| begins_after_loss.then(|| since(0, entry.created_at)))
    }

    /// The last loss of a shard as one entry has it.
    fn recorded(entry: &Entry, number: usize) -> Option<Self> {
        let loss = entry.shards[number].loss?;
        Some(Self {
            shard: number,
            offset: loss.end,
            from: None,
            to: loss.time,
        })
    }

    pub(super) fn note(&self) -> String {
        let span = gaps::span(self.from, self.to);
        let start = match self.from {
            Some(_) => String::new(),
            None => format!(" from offset {} on", self.offset),
        };
        format!(
            "shard {} may lack records that were stored{start} {span}, because it has lost its volume before a backup could copy them",
            self.shard
        )
    }
}

impl Backups {
    /// The losses that concern a restore of `entry` up to the time `cut`. A loss ceases to matter when retention would have removed its
    /// records.
    pub(crate) fn lost_spans(&self, entry: &Entry, cut: Option<Timestamp>) -> Vec<LostSpan> {
        let cut = cut.unwrap_or(Timestamp::MAX);
        let now = self.steady_time.min(entry.time).min(cut);
        let mut spans = Vec::new();
        for (number, shard) in entry.shards.iter().enumerate() {
            let mut known = self.losses.clone();
            known.retain(|span| {
                span.shard == number && offsets::has_lost_volume(entry, span.offset, shard.end)
            });
            if known.is_empty() {
                // The join with the origin's backup may have shown one.
                known.extend(LostSpan::recorded(entry, number));
            }
            for span in known {
                let is_removed =
                    shard.first > span.offset && (entry.has_expired(span.to, now) || is_full(entry, number));
                if !is_removed && span.from.is_none_or(|from| from < cut) {
                    spans.push(LostSpan {
                        to: span.to.min(cut),
                        ..span
                    });
                }
            }
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use serde_json::json;

    use super::*;
    use crate::{
        History,
        format::manifest::{Manifest, Writer},
        plan::entry,
    };

    const EPOCH: u64 = 1_000_000_000_000_000;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// The backups of a shard that has had these offsets at these seconds. Its retention is 100 s.
    fn runs(kept: &[(i64, Range<u64>)]) -> Vec<Entry> {
        runs_with(None, kept)
    }

    fn runs_with(sync_interval: Option<u64>, kept: &[(i64, Range<u64>)]) -> Vec<Entry> {
        let mut entries = Vec::<Entry>::new();
        for (second, offsets) in kept {
            let mut entry = Entry {
                time: at(*second),
                spec: json!({ "retention": { "ageSeconds": 100 }, "syncIntervalSeconds": sync_interval }),
                ..Entry::default()
            };
            let previous = entries.last().map(|previous| &previous.shards[0]);
            let mut shard = entry::shard(&entry, offsets.clone(), previous, entry.time);
            shard.bytes = u64::from(shard.first < shard.end);
            shard.first_copied.get_or_insert(shard.first);
            entry.shards.push(shard);
            entries.push(entry);
        }
        entries
    }

    /// The seconds of the spans that a restore names.
    fn named(entries: &[Entry], until: Option<i64>) -> Vec<(Option<i64>, i64)> {
        let mut history = History::new(until.map(at));
        for entry in entries {
            let mut manifest = Manifest::new("c".into(), entry.time, vec![entry.clone()]);
            manifest.writer = Some(Writer::default());
            history.add(manifest);
        }
        let point = history.point(history.all()[0]).unwrap();
        assert!(point.losses.iter().all(|span| point.notes.contains(&span.note())));
        let seconds = |span: &LostSpan| (span.from.map(Timestamp::as_second), span.to.as_second());
        point.losses.iter().map(seconds).collect()
    }

    #[test]
    fn a_restore_names_each_loss_up_to_its_time() {
        let entries = runs(&[(10, 0..5), (20, EPOCH..EPOCH + 5), (30, 2 * EPOCH..2 * EPOCH + 5)]);
        assert_eq!(named(&entries, None), [(Some(10), 20), (Some(20), 30)]);
        assert_eq!(named(&entries, Some(20)), [(Some(10), 20)]);
        assert_eq!(named(&entries, Some(15)), [(Some(10), 15)]);
        assert_eq!(named(&entries, Some(10)), []);
        let pruned = &entries[1..];
        assert_eq!(named(pruned, None), [(None, 20), (Some(20), 30)]);
    }

    #[test]
    fn crashes_of_a_stream_with_a_sync_interval_are_no_lost_volume() {
        let kept = [(10, 0..5), (20, 0..40_000_000_005), (30, EPOCH..EPOCH + 5)];
        let periodic = runs_with(Some(1), &kept);
        assert_eq!(periodic[1].shards[0].loss, None);
        assert_eq!(named(&periodic, None), [(Some(20), 30)]);
        assert_eq!(named(&runs(&kept), None), [(Some(10), 20), (Some(20), 30)]);
    }

    #[test]
    fn a_loss_is_named_if_no_backup_has_a_record_from_before_it() {
        let entries = [(10, 0..0), (20, EPOCH..EPOCH + 5)];
        assert_eq!(named(&runs(&entries), None), [(Some(10), 20)]);
        assert_eq!(named(&runs(&entries[1..]), None), [(Some(0), 20)]);
    }

    #[test]
    fn neither_the_jump_of_a_restore_nor_an_expired_loss_is_named() {
        assert_eq!(named(&runs(&[(10, 0..EPOCH), (20, EPOCH..EPOCH + 5)]), None), []);
        let later = EPOCH..EPOCH + 5;
        let entries = runs(&[
            (10, 0..5),
            (20, later.clone()),
            (130, later.clone()),
            (140, later),
        ]);
        assert_eq!(named(&entries, None), []);
    }
}
