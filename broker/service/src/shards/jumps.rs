//! [`Jumps`]: the offsets that a shard has skipped after a loss or a restore. Every count and lag leaves them out. Pure.

use std::{collections::BTreeMap, mem, ops::Range};

use felix_log::is_offset_jump;
use felix_wire::Offset;

/// For the start of a jump, the end of the records before it. For the end of a jump, the first record after it.
pub(crate) type RecordsNearJumps = BTreeMap<Offset, Offset>;

/// The offset jumps among the records that a shard keeps.
#[derive(Debug, Default)]
pub(crate) struct Jumps {
    /// The shard's first offset. Nobody knows any more which of the earlier ones were skipped.
    first: Offset,
    /// In rising order.
    ranges: Vec<Range<Offset>>,
    /// Users have deleted the records below this offset.
    deleted_below: Offset,
}

impl Jumps {
    /// The jumps of a log that begins at `first`.
    pub(crate) const fn of_log(first: Offset, ranges: Vec<Range<Offset>>) -> Self {
        Self {
            first,
            ranges,
            deleted_below: Offset::ZERO,
        }
    }

    /// Leaves the offsets of deleted records out of every count too.
    pub(crate) fn after_deletion(mut self, below: Offset) -> Self {
        self.deleted_below = below;
        self.ranges.retain_mut(|jump| {
            jump.start = jump.start.max(below);
            jump.start < jump.end
        });
        self
    }

    /// Adds the jumps below the log of a compacted shard. They lie between the `parts` of its snapshot.
    pub(crate) fn with_snapshot(self, parts: impl Iterator<Item = Range<Offset>>) -> Self {
        let below_log = parts.take_while(|part| part.start < self.first);
        let mut ranges = Vec::new();
        let mut from = Offset::ZERO;
        for part in below_log.chain(Some(self.first..self.first)) {
            if is_offset_jump(from, part.start) {
                ranges.push(from..part.start);
            }
            from = part.end;
        }
        ranges.extend(self.ranges);
        Self::of_log(Offset::ZERO, ranges)
    }

    /// Widens each jump up to the nearest records. `last_controls` are the offsets of the control batches with which the log ends.
    pub(crate) fn widened(mut self, nearest: &RecordsNearJumps, last_controls: Range<Offset>) -> Self {
        let widen = |edge: Offset| *nearest.get(&edge).unwrap_or(&edge);
        for jump in mem::take(&mut self.ranges) {
            let start = widen(jump.start).max(self.first).max(self.deleted_below);
            let mut end = widen(jump.end);
            if last_controls.start <= end {
                end = end.max(last_controls.end);
            }
            match self.ranges.last_mut() {
                Some(last) if start <= last.end => last.end = last.end.max(end),
                Some(_) | None => self.ranges.push(start..end),
            }
        }
        self
    }

    pub(crate) fn ranges(&self) -> &[Range<Offset>] {
        &self.ranges
    }

    /// Whether a jump has skipped this offset.
    pub(crate) fn contains(&self, offset: Offset) -> bool {
        self.ranges.iter().any(|jump| jump.contains(&offset))
    }

    /// Whether a jump has skipped this offset and the one before. No reader of this log stops there.
    pub(crate) fn is_inside(&self, offset: Offset) -> bool {
        self.ranges
            .iter()
            .any(|jump| jump.start < offset && offset < jump.end)
    }

    /// How many of these offsets were skipped. Those of deleted records count too, and those that lie far before the shard's first offset.
    pub(crate) fn skipped_in(&self, offsets: Range<Offset>) -> u64 {
        let mut removed = offsets.start..self.deleted_below;
        if is_offset_jump(offsets.start, self.first) {
            removed.end = removed.end.max(self.first);
        }
        let overlap = |jump: &Range<Offset>| {
            jump.start
                .max(offsets.start)
                .distance_to(jump.end.min(offsets.end))
        };
        overlap(&removed) + self.ranges.iter().map(overlap).sum::<u64>()
    }

    /// An upper limit for the number of records at these offsets.
    pub(crate) fn records_in(&self, offsets: Range<Offset>) -> u64 {
        let all = offsets.start.distance_to(offsets.end);
        all.saturating_sub(self.skipped_in(offsets))
    }

    /// What is left of `offsets` without the jumps: the ranges before each of them, and the one after the last.
    pub(crate) fn split(&self, mut offsets: Range<Offset>) -> (Vec<Range<Offset>>, Range<Offset>) {
        let mut earlier = Vec::new();
        let end = offsets.end;
        for jump in self.ranges.iter().filter(|jump| jump.start < end) {
            if offsets.start < jump.start {
                earlier.push(offsets.start..jump.start);
            }
            offsets.start = offsets.start.max(jump.end.min(end));
        }
        (earlier, offsets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR: u64 = 1 << 40;

    const fn range(from: u64, to: u64) -> Range<Offset> {
        Offset(from)..Offset(to)
    }

    #[test]
    fn a_count_has_the_records_before_between_and_after_the_jumps() {
        let jumps = Jumps::of_log(Offset(2), vec![range(10, FAR), range(FAR + 5, 2 * FAR)]);
        let lags =
            [0, 4, 10, FAR - 1, FAR + 2, 2 * FAR + 1].map(|from| jumps.records_in(range(from, 2 * FAR + 3)));
        assert_eq!(lags, [18, 14, 8, 8, 6, 2]);
        assert_eq!(
            jumps.split(range(2, 2 * FAR + 3)),
            (
                vec![range(2, 10), range(FAR, FAR + 5)],
                range(2 * FAR, 2 * FAR + 3)
            )
        );
        assert_eq!(jumps.split(range(2, 10)), (Vec::new(), range(2, 10)));
    }

    #[test]
    fn widened_jumps_without_a_record_between_them_are_one() {
        let nearest = [(10, 7), (FAR, FAR + 5), (FAR + 5, FAR)].map(|(edge, at)| (Offset(edge), Offset(at)));
        let tail = 2 * FAR + 3;
        for (records_end, end) in [(2 * FAR, tail), (2 * FAR + 1, 2 * FAR)] {
            let jumps = Jumps::of_log(Offset(2), vec![range(10, FAR), range(FAR + 5, 2 * FAR)]);
            let widened = jumps.widened(&nearest.into(), range(records_end, tail));
            assert_eq!(widened.ranges(), [range(7, end)]);
        }
    }

    #[test]
    fn a_jump_that_retention_has_removed_is_no_lag() {
        let jumps = Jumps::of_log(Offset(FAR + 7), Vec::new());
        assert_eq!(jumps.records_in(range(3, FAR + 9)), 2);
        assert!(!jumps.contains(Offset(3)));
    }

    #[test]
    fn deleted_records_are_no_lag() {
        let after = |below| {
            Jumps::of_log(Offset(2), Vec::from_iter(Some(range(10, FAR)))).after_deletion(Offset(below))
        };
        let lags = [0, 6, 20, FAR + 1].map(|below| after(below).records_in(range(4, FAR + 3)));
        assert_eq!(lags, [9, 7, 3, 2]);
        assert!(after(FAR).ranges().is_empty());
    }

    #[test]
    fn a_snapshot_keeps_the_jumps_below_the_log() {
        let parts = [range(1, 10), range(FAR, FAR + 5), range(2 * FAR + 1, 2 * FAR + 2)];
        let jumps = Jumps::of_log(Offset(2 * FAR), Vec::new()).with_snapshot(parts.into_iter());
        assert_eq!(jumps.ranges(), [range(10, FAR), range(FAR + 5, 2 * FAR)]);
    }
}
