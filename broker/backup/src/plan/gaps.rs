//! Collects the offsets of a shard whose records a backup lacks, with the times of the batches around them.
//!
//! The store has an offset jump as a gap too, but those offsets never had records. [`super::losses`] knows which jumps follow a lost volume.
//! The jump after a crash counts, because its first offsets may have had records.

use std::ops::Range;

use felix_wire::Nanos;
use jiff::Timestamp;

use super::offsets;
use crate::format::{manifest::Entry, object::Object};

/// The gaps of one shard. It takes the shard's batches and gaps in the order of their offsets.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    gaps: Vec<Gap>,
    last_time: Option<Timestamp>,
}

#[derive(Debug)]
struct Gap {
    offsets: Range<u64>,
    /// Whether the store has lost the records. Otherwise no run has copied them.
    is_damaged: bool,
    /// See [`offsets::has_crash`].
    has_crash: bool,
    /// The time of the batch before it.
    from: Option<Timestamp>,
    /// The time of the batch after it.
    to: Option<Timestamp>,
}

/// Whether a gap in the store stands for records, and not for an offset jump.
pub(crate) const fn had_records(gap: &Range<u64>) -> bool {
    !offsets::is_jump(gap.start, gap.end)
}

/// The offsets of the gaps among the `objects` that stand for records.
pub(super) fn among(objects: &[Object]) -> impl Iterator<Item = &Range<u64>> {
    let gaps = objects.iter().filter(|object| object.is_gap);
    gaps.map(|gap| &gap.offsets).filter(|gap| had_records(gap))
}

/// The first gap among the `objects` that begins in `removed`: the offsets between the end of a shard's last backup and its present
/// first offset. A run that has stored it was interrupted before it could report that.
pub(crate) fn left_unreported(objects: &[Object], removed: Range<u64>) -> Option<Range<u64>> {
    among(objects).find(|gap| removed.contains(&gap.start)).cloned()
}

/// The words for a span of time whose beginning may be unknown.
pub(super) fn span(from: Option<Timestamp>, to: Timestamp) -> String {
    match from {
        Some(from) => format!("between {from} and {to}"),
        None => format!("before {to}"),
    }
}

impl Gaps {
    pub(crate) fn add_batch(&mut self, append_time: Nanos) {
        self.last_time = Timestamp::from_nanosecond(append_time.0.into()).ok();
        for gap in self.gaps.iter_mut().rev().take_while(|gap| gap.to.is_none()) {
            gap.to = self.last_time;
        }
    }

    /// Adds a gap that a run has stored for the stream of `entry`.
    pub(crate) fn add_gap(&mut self, entry: &Entry, offsets: Range<u64>) {
        let has_crash = offsets::has_crash(entry, &offsets);
        if has_crash || had_records(&offsets) {
            self.add(offsets, false, has_crash);
        }
    }

    /// Adds the offsets of an object that is damaged or missing.
    pub(crate) fn add_damaged(&mut self, offsets: Range<u64>) {
        self.add(offsets, true, false);
    }

    fn add(&mut self, offsets: Range<u64>, is_damaged: bool, has_crash: bool) {
        match self.gaps.last_mut() {
            Some(last) if last.offsets.end == offsets.start && last.is_damaged == is_damaged => {
                last.offsets.end = offsets.end;
                last.has_crash |= has_crash;
            }
            Some(_) | None => self.gaps.push(Gap {
                offsets,
                is_damaged,
                has_crash,
                from: self.last_time,
                to: None,
            }),
        }
    }

    pub(crate) const fn count(&self) -> u64 {
        self.gaps.len() as u64
    }

    /// A note for each gap of the shard with this `number`, whose backup is of this `time`.
    pub(crate) fn notes(&self, number: usize, time: Timestamp) -> impl Iterator<Item = String> {
        self.gaps.iter().map(move |gap| {
            let Range { start, end } = gap.offsets;
            let span = span(gap.from, gap.to.unwrap_or(time));
            if gap.has_crash {
                return format!(
                    "shard {number} may lack records that were stored from offset {start} on {span}, because its broker has crashed, and the stream has a sync interval"
                );
            }
            let cause = if gap.is_damaged {
                "the backup has a damaged or missing object there. If you repair the store, delete the stream and restore it again"
            } else {
                "they were removed or damaged before a backup had copied them"
            };
            format!("shard {number} lacks the records from offset {start} to {end}, which were stored {span}; {cause}")
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_jump_of_a_crash_is_named_and_that_of_a_restore_is_not() {
        const CRASH: u64 = 10_000_000_000;
        let entry = Entry {
            spec: json!({ "syncIntervalSeconds": 1 }),
            ..Entry::default()
        };
        let mut gaps = Gaps::default();
        gaps.add_gap(&entry, 3..CRASH);
        gaps.add_gap(&entry, CRASH + 5..1_000_000_000_000_000);
        let notes = Vec::from_iter(gaps.notes(0, Timestamp::UNIX_EPOCH));
        assert_eq!(notes.len(), 1);
        assert!(
            notes[0].contains("from offset 3 on") && notes[0].contains("crashed"),
            "{notes:?}"
        );
    }

    #[test]
    fn each_gap_is_named_with_the_times_around_it_and_no_jump_is() {
        const JUMP: u64 = 1 << 32;
        let entry = Entry::default();
        let mut gaps = Gaps::default();
        gaps.add_gap(&entry, 0..2);
        gaps.add_batch(Nanos(1_000_000_000));
        gaps.add_gap(&entry, 3..5);
        gaps.add_gap(&entry, 5..7);
        gaps.add_gap(&entry, 7..JUMP);
        gaps.add_batch(Nanos(2_000_000_000));
        gaps.add_gap(&entry, JUMP + 1..2 * JUMP);
        gaps.add_damaged(2 * JUMP..3 * JUMP);
        assert_eq!(gaps.count(), 3);
        let expected = [
            "offset 0 to 2, which were stored before 01Z; they were removed",
            "offset 3 to 7, which were stored between 01Z and 02Z; they were removed",
            "stored between 02Z and 09Z; the backup has a damaged",
        ];
        for (note, expected) in gaps.notes(0, Timestamp::from_second(9).unwrap()).zip(expected) {
            assert!(note.replace("1970-01-01T00:00:", "").contains(expected), "{note}");
        }
    }

    #[test]
    fn only_a_gap_of_removed_records_after_the_last_backup_is_unreported() {
        let jump = 30..1_000_000_000_000_000;
        for (gap, is_unreported) in [(30..200, true), (10..20, false), (200..210, false), (jump, false)] {
            let found = left_unreported(&[Object::gap(gap.clone())], 30..200);
            assert_eq!(found, is_unreported.then_some(gap));
        }
    }
}
