//! Decides which gaps a reader of a restored shard gets. Pure.
//!
//! The log has a gap at the restore's offset jump, and at the jumps that the backup had. A reader that is older than the restore may
//! have missed records there. For a younger one the stream has begun with the restore, so it passes them like control batches.

use std::mem;

use felix_core::{Delivery, cut_history, empty_delivery};
use felix_log::is_offset_jump;
use felix_wire::{Gap, GapReason, Lost, Offset};

use crate::shards::jumps::Jumps;

/// The restore of a shard, as it concerns one reader.
#[derive(Debug)]
pub(super) struct RestoreGaps {
    /// See [`felix_catalogue::RestoredShard::end`].
    pub(super) end: Offset,
    /// Where the jumps begin. See [`felix_catalogue::RestoredShard::jump_from`].
    pub(super) jumps_from: Vec<Offset>,
    /// See [`felix_catalogue::RestoredShard::expired_below`].
    pub(super) expired_below: Offset,
    pub(super) is_reader_older: bool,
}

impl RestoreGaps {
    /// Whether the restore has made this gap, and not damage.
    pub(super) fn is_jump(&self, gap: &Gap) -> bool {
        let is_skipped = |to| to <= self.end && is_offset_jump(gap.from, to);
        let begins_inside = |from: &Offset| gap.from < *from && gap.to > Some(*from);
        let has_lost_batches = self.jumps_from.iter().any(begins_inside);
        gap.reason == GapReason::Damaged && gap.to.is_some_and(is_skipped) && !has_lost_batches
    }

    /// Turns the deliveries from `from` on into those that this reader gets. They may then end earlier.
    pub(super) fn apply(&self, from: Offset, deliveries: &mut Vec<Delivery>, jumps: impl Fn() -> Jumps) {
        if from >= self.end {
            return;
        }
        if self.is_reader_older {
            self.join_jumps(deliveries);
            self.report_expired_deletions(from, deliveries);
            return;
        }
        for delivery in deliveries {
            // A gap that begins before its jump also stands for records that are damaged, or that retention has removed.
            if let Delivery::Gap(gap) = *delivery
                && self.is_jump(&gap)
                && jumps().contains(gap.from)
                && let Some(to) = gap.to
            {
                *delivery = empty_delivery(gap.from..to);
            }
        }
    }

    /// A quorum shard skips its offsets with 16 batches, which are one gap.
    fn join_jumps(&self, deliveries: &mut Vec<Delivery>) {
        deliveries.dedup_by(|later, earlier| match (later, earlier) {
            (Delivery::Gap(later), Delivery::Gap(earlier))
                if self.is_jump(later) && self.is_jump(earlier) =>
            {
                earlier.to = later.to;
                true
            }
            _ => false,
        });
    }

    /// Puts a gap at the last offset that may have had an expired deletion, as the snapshot of the former stream did.
    fn report_expired_deletions(&self, mut from: Offset, deliveries: &mut Vec<Delivery>) {
        if from >= self.expired_below {
            return;
        }
        let last = Offset(self.expired_below.0 - 1);
        for delivery in mem::take(deliveries) {
            if let Some(end) = delivery.end().filter(|end| *end <= last) {
                deliveries.push(delivery);
                from = end;
                continue;
            }
            match delivery {
                _ if from == last => {}
                Delivery::Gap(gap) => deliveries.push(Delivery::Gap(Gap {
                    to: Some(last),
                    ..gap
                })),
                Delivery::Batch { batch, .. } if batch.is_control() => {
                    deliveries.push(empty_delivery(from..last))
                }
                Delivery::Batch { batch, .. } => {
                    cut_history(from..last, vec![Delivery::from_offset(from, batch)], deliveries)
                }
            }
            // If the batch had to be cut further, the gap follows with a later read.
            if deliveries.last().and_then(Delivery::end).unwrap_or(from) == last {
                deliveries.push(Delivery::Gap(Gap {
                    from: last,
                    to: Some(self.expired_below),
                    reason: GapReason::NotKept,
                    lost: Lost::Unknown,
                }));
            }
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{IncomingBatch, Nanos, SparseBuilder, Stamp};

    use super::*;

    const HALF: u64 = 1 << 32;
    const END: u64 = 2 * HALF;

    const fn damage(from: u64, to: u64) -> Delivery {
        Delivery::Gap(Gap {
            from: Offset(from),
            to: Some(Offset(to)),
            reason: GapReason::Damaged,
            lost: Lost::Unknown,
        })
    }

    /// What a reader at `from` gets in a shard whose restore has skipped the offsets from 10 to [`END`].
    fn applied(is_reader_older: bool, from: u64, mut deliveries: Vec<Delivery>) -> Vec<Delivery> {
        let gaps = RestoreGaps {
            end: Offset(END),
            jumps_from: vec![Offset(10)],
            expired_below: Offset(5),
            is_reader_older,
        };
        let jumps = || Jumps::of_log(Offset::ZERO, Vec::from_iter(Some(Offset(10)..Offset(END))));
        gaps.apply(Offset(from), &mut deliveries, jumps);
        deliveries
    }

    #[test]
    fn an_older_reader_gets_one_gap_and_a_younger_one_none() {
        let jump = vec![damage(10, HALF), damage(HALF, END)];
        assert_eq!(applied(true, 10, jump.clone()), [damage(10, END)]);
        let passed = [Offset(10)..Offset(HALF), Offset(HALF)..Offset(END)].map(empty_delivery);
        assert_eq!(applied(false, 10, jump), passed);
    }

    #[test]
    fn a_younger_reader_gets_every_gap_that_is_more_than_the_jump() {
        for (from, to) in [(6, 8), (7, END), (END - 1, END), (END + 3, END + HALF)] {
            assert_eq!(applied(false, from, vec![damage(from, to)]), [damage(from, to)]);
        }
    }

    #[test]
    fn a_missing_segment_before_the_jump_is_a_gap_although_the_log_takes_it_for_a_jump() {
        let gaps = RestoreGaps {
            end: Offset(END),
            jumps_from: vec![Offset(10)],
            expired_below: Offset::ZERO,
            is_reader_older: false,
        };
        let jumps = || Jumps::of_log(Offset::ZERO, Vec::from_iter(Some(Offset(4)..Offset(END))));
        let mut deliveries = vec![damage(4, END)];
        gaps.apply(Offset(4), &mut deliveries, jumps);
        assert_eq!(deliveries, [damage(4, END)]);
    }

    #[test]
    fn only_an_older_reader_before_them_gets_a_gap_for_expired_deletions() {
        let sample = IncomingBatch::control(Nanos(1), b"key", b"value").unwrap();
        let sample = sample.stamp(&Stamp::default());
        let mut part = SparseBuilder::new(Offset(1));
        for offset in [1, 5] {
            assert!(part.push(
                Offset(offset),
                &sample.try_records().unwrap().next().unwrap().unwrap()
            ));
        }
        let part = part.seal(Offset(6), &Stamp::default()).unwrap();
        let ends = |is_reader_older, from| {
            let read = vec![Delivery::from_offset(Offset(from), part.clone())];
            let describe = |it: &Delivery| (it.end().unwrap().0, matches!(it, Delivery::Gap(_)));
            Vec::from_iter(applied(is_reader_older, from, read).iter().map(describe))
        };
        assert_eq!(ends(true, 1), [(4, false), (5, true)]);
        assert_eq!(ends(true, 4), [(5, true)]);
        assert_eq!(ends(true, 5), [(6, false)]);
        assert_eq!(ends(false, 1), [(6, false)]);
    }
}
