//! What is kept in memory about the synced part of a log: its segments, its end, its damage, its hints, its runs of control
//! batches and its offset jumps.

use std::{collections::VecDeque, ops::Range, time::Duration};

use felix_wire::Offset;

use crate::{
    files::{state_file::StateFile, trails::Layout},
    formats::{
        control_runs::ControlRuns,
        end::End,
        frame::{FramedBatch, Location},
        hints::{Hint, Hints},
        offset_epoch::is_offset_jump,
    },
    log::retention::{Age, ClockReading, Retention},
};

/// Maximum number of damaged ranges in the list; further ones are merged with their neighbours. Subscribers still get exact gaps.
const MAX_DAMAGED: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub(crate) base: Offset,
    pub(crate) bytes: u64,
    /// An upper bound for the age of its first batch.
    pub(crate) first: Age,
    /// The age of its last batch if `has_exact_age` is set, and otherwise that of its file.
    pub(crate) age: Age,
    pub(crate) has_exact_age: bool,
}

/// The part of a segment in which to look for an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentRange {
    pub(crate) from: Location,
    pub(crate) end_position: u64,
    pub(crate) end_offset: Offset,
    pub(crate) layout: Layout,
}

#[derive(Debug, Default)]
pub(crate) struct Segments {
    /// When the log was opened.
    pub(crate) opened: ClockReading,
    /// It changes when the log is opened or repaired.
    pub(crate) layout: Layout,
    /// See [`LogListener::deleted_below`](crate::LogListener::deleted_below).
    pub(crate) deleted_below: Offset,
    /// Retention has read the batches below this offset, and none was [unfinished](crate::LogListener::is_unfinished).
    pub(crate) finished_to: Offset,
    list: VecDeque<Segment>,
    bytes: u64,
    end: End,
    hints: Hints,
    control_runs: ControlRuns,
    damaged: Vec<Range<Offset>>,
    /// Damaged offsets that a repair has given up on.
    given_up: Vec<Range<Offset>>,
    /// The offsets that jumps have skipped, in rising order.
    jumps: Vec<Range<Offset>>,
}

impl Segments {
    pub(crate) fn new(list: Vec<Segment>, end: End) -> Self {
        Self {
            bytes: list.iter().map(|segment| segment.bytes).sum(),
            list: list.into(),
            end,
            ..Self::default()
        }
    }

    /// Takes over what recovery has found.
    pub(crate) fn take_recovered(&mut self, hints: Hints, mut control_runs: ControlRuns) {
        self.hints = hints;
        control_runs.retain_before(&self.bases());
        self.control_runs = control_runs;
        self.forget_removed();
    }

    /// The contents of a state file with this summary.
    pub(crate) fn state(&self, summary: Vec<u8>) -> StateFile {
        StateFile {
            end: self.end,
            location: self.end_location(),
            damaged: self.damaged.clone(),
            summary,
            control_runs: self.control_runs.clone(),
            hints: self.hints.clone(),
        }
    }

    pub(crate) fn first_offset(&self) -> Offset {
        self.list.front().map_or(self.end.offset, |first| first.base)
    }

    pub(crate) const fn end(&self) -> End {
        self.end
    }

    /// Where the last segment ends.
    pub(crate) fn end_location(&self) -> Location {
        self.last().map_or_else(Location::default, |last| Location {
            segment: last.base,
            position: last.bytes,
        })
    }

    pub(crate) fn last(&self) -> Option<&Segment> {
        self.list.back()
    }

    /// The segments that begin at `base` or later.
    pub(crate) fn starting_at(&self, base: Offset) -> impl Iterator<Item = Segment> {
        self.list
            .range(self.list.partition_point(|segment| segment.base < base)..)
            .copied()
    }

    pub(crate) fn bases(&self) -> Vec<Offset> {
        self.list.iter().map(|segment| segment.base).collect()
    }

    /// The offsets at which a read needs no search, in rising order: those of the segments and of the hints.
    pub(crate) fn indexed_offsets(&self) -> Vec<Offset> {
        let mut offsets = self.bases();
        offsets.extend(self.hints.iter().map(|hint| hint.offset));
        offsets.sort_unstable();
        offsets
    }

    pub(crate) const fn control_runs(&self) -> &ControlRuns {
        &self.control_runs
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes of the segments before the one that has `offset`.
    pub(crate) fn bytes_below(&self, offset: Offset) -> u64 {
        let begun = self.list.partition_point(|segment| segment.base <= offset);
        let later = self.list.range(begun.saturating_sub(1)..);
        self.bytes - later.map(|segment| segment.bytes).sum::<u64>()
    }

    /// An upper bound for the bytes from `offset` on.
    pub(crate) fn max_bytes_from(&self, offset: Offset) -> u64 {
        let in_segment = self.find(offset, None).map_or(0, |range| range.from.position);
        (self.bytes - self.bytes_below(offset)).saturating_sub(in_segment)
    }

    pub(crate) fn damaged(&self) -> &[Range<Offset>] {
        &self.damaged
    }

    pub(crate) fn jumps(&self) -> &[Range<Offset>] {
        &self.jumps
    }

    /// Takes offsets without a record that follow all earlier ones. They are kept if they are an offset jump.
    pub(crate) fn note_skipped(&mut self, offsets: Range<Offset>) {
        if !is_offset_jump(offsets.start, offsets.end) {
            return;
        }
        match self.jumps.last_mut() {
            Some(last) if last.end >= offsets.start => last.end = offsets.end,
            Some(_) | None => self.jumps.push(offsets),
        }
    }

    /// Takes the next batch. Replicas skip offsets with control batches.
    pub(crate) fn note_batch(&mut self, framed: &FramedBatch) {
        self.hints.add(Hint::of(framed));
        if framed.batch.is_control() {
            self.note_skipped(framed.batch.base_offset()..framed.batch.next_offset());
        }
    }

    /// Closes the last segment and begins an empty one.
    pub(crate) fn begin_segment(&mut self, now: Duration) {
        let age = Age::zero(now);
        self.list.push_back(Segment {
            base: self.end.offset,
            bytes: 0,
            first: age,
            age,
            has_exact_age: true,
        });
    }

    /// Records that these batches are now synced in the last segment. The ages are those of the first and the last one.
    pub(crate) fn extend(&mut self, batches: &[FramedBatch], [first, age]: [Age; 2]) {
        let Some((last, newest)) = self.list.back_mut().zip(batches.last()) else {
            return;
        };
        if last.bytes == 0 {
            last.first = first;
        }
        last.age = age;
        last.has_exact_age = true;
        self.bytes = self.bytes - last.bytes + newest.after().position;
        last.bytes = newest.after().position;
        self.end = End::after(&newest.batch, newest.index);
        for framed in batches {
            self.note_batch(framed);
            self.control_runs.note(framed);
        }
    }

    /// Adds a hint that a read has found, unless retention has removed its segment meanwhile.
    pub(crate) fn add_hint(&mut self, hint: Hint) {
        if hint.location.segment >= self.first_offset() {
            self.hints.add(hint);
        }
    }

    /// Where to look for `offset`; `None` if it was removed. `known` is an additional hint from the caller.
    pub(crate) fn find(&self, offset: Offset, known: Option<(Offset, Location)>) -> Option<SegmentRange> {
        let after = self.list.partition_point(|segment| segment.base <= offset);
        let segment = self.list.get(after.checked_sub(1)?)?;
        let hint = self.hints.nearest(offset);
        let hints = hint
            .map(|hint| (hint.offset, hint.location))
            .into_iter()
            .chain(known);
        let nearest = hints
            .filter(|(at, location)| *at <= offset && location.segment == segment.base)
            .max();
        Some(SegmentRange {
            from: nearest.map_or_else(|| Location::start_of(segment.base), |(_, location)| location),
            end_position: segment.bytes,
            end_offset: self.list.get(after).map_or(self.end.offset, |next| next.base),
            layout: self.layout,
        })
    }

    /// The offset of the last hint whose log index is at most `index`.
    pub(crate) fn hint_for(&self, index: u64) -> Option<Offset> {
        self.hints
            .iter()
            .rfind(|hint| hint.index <= index)
            .map(|hint| hint.offset)
    }

    /// The offsets of the oldest segment, if retention has to remove it. The last segment always stays, because its name is the
    /// offset at which the log continues.
    pub(crate) fn expired(&self, retention: &Retention, now: Duration) -> Option<Range<Offset>> {
        let oldest = self.list.front()?;
        let next = self.list.get(1)?;
        let age = if oldest.has_exact_age {
            oldest.age.at(now)
        } else {
            Duration::ZERO
        };
        let is_deleted = self.has_deleted_records(oldest)
            && self.control_runs.start_before(next.base) <= self.deleted_below;
        (is_deleted || retention.removes(age, self.bytes - oldest.bytes)).then_some(oldest.base..next.base)
    }

    /// Whether the oldest segment may have a record at `offset` or after it.
    pub(crate) fn oldest_reaches(&self, offset: Offset) -> bool {
        let end = self.list.get(1).map_or(self.end.offset, |next| next.base);
        offset < self.control_runs.start_before(end)
    }

    /// Whether the last segment has to be closed, so that it can be removed in time. One with deleted records is closed at once. It then
    /// gets no further records, and so a later deletion covers all of it.
    pub(crate) fn is_close_due(&self, retention: &Retention, now: Duration) -> bool {
        let last = self.last().filter(|last| last.bytes > 0);
        last.is_some_and(|last| retention.closes(last.first.at(now)) || self.has_deleted_records(last))
    }

    fn has_deleted_records(&self, segment: &Segment) -> bool {
        segment.base < self.deleted_below
    }

    /// The two oldest segments, if their batches have to be read to decide whether the first has expired.
    pub(crate) fn needs_age_probe(&self, retention: &Retention, now: Duration) -> Option<(Segment, Segment)> {
        let oldest = self.list.front()?;
        let next = self.list.get(1)?;
        let may_be_old = !oldest.has_exact_age && oldest.first.at(now) >= retention.age;
        (may_be_old && self.expired(retention, now).is_none()).then_some((*oldest, *next))
    }

    pub(crate) fn replace_oldest(&mut self, probed: Segment) {
        if let Some(oldest) = self.list.front_mut() {
            *oldest = probed;
        }
    }

    pub(crate) fn remove_oldest(&mut self) {
        assert!(
            self.list.len() > 1,
            "retention never removes the segment in which the log ends"
        );
        self.bytes -= self.list.pop_front().map_or(0, |oldest| oldest.bytes);
        self.forget_removed();
    }

    fn forget_removed(&mut self) {
        let first = self.first_offset();
        self.hints.remove(Offset::ZERO..first);
        self.control_runs.remove_below(first);
        self.damaged.retain(|range| range.end > first);
        self.given_up.retain(|range| range.end > first);
        self.jumps.retain(|range| range.end > first);
        if let Some(oldest) = self.jumps.first_mut() {
            oldest.start = oldest.start.max(first);
        }
    }

    /// Whether all these offsets are known to be damaged.
    pub(crate) fn is_damaged(&self, range: &Range<Offset>) -> bool {
        self.damaged
            .iter()
            .any(|known| known.start <= range.start && range.end <= known.end)
    }

    /// Records that these offsets cannot be read. Returns false if that was already known.
    pub(crate) fn record_damage(&mut self, range: Range<Offset>) -> bool {
        if self.is_damaged(&range) || range.end <= self.first_offset() {
            return false;
        }
        // A repair may move these batches.
        self.hints.remove(range.clone());
        add_range(&mut self.damaged, range);
        true
    }

    /// Records that these offsets can be read again.
    pub(crate) fn clear_damage(&mut self, good: Range<Offset>) {
        if good.is_empty() {
            return;
        }
        let beside = |known: &Range<Offset>| {
            [
                known.start..known.end.min(good.start),
                known.start.max(good.end)..known.end,
            ]
        };
        let left: Vec<_> = self
            .damaged
            .iter()
            .flat_map(beside)
            .filter(|range| !range.is_empty())
            .collect();
        if left.len() > MAX_DAMAGED {
            return self.give_up(good);
        }
        self.damaged = left;
    }

    pub(crate) fn give_up(&mut self, range: Range<Offset>) {
        add_range(&mut self.given_up, range);
    }

    pub(crate) fn lost_until(&self, offset: Offset) -> Option<Offset> {
        self.given_up
            .iter()
            .find(|range| range.contains(&offset))
            .map(|range| range.end)
    }

    pub(crate) fn awaits_repair_from(&self, from: Offset) -> Option<Offset> {
        self.damaged.iter().find_map(|range| {
            let start = range.start.max(from).max(self.first_offset());
            Some(self.lost_until(start).unwrap_or(start)).filter(|start| *start < range.end)
        })
    }

    /// Records that a repair has written a segment up to `location`, which may lie beyond its former end. Its hints are dropped,
    /// because a repair leaves out padding.
    pub(crate) fn record_repair(&mut self, location: Location) {
        self.hints.remove_segment(location.segment);
        if let Some(segment) = self
            .list
            .iter_mut()
            .find(|segment| segment.base == location.segment)
        {
            self.bytes += location.position.saturating_sub(segment.bytes);
            segment.bytes = segment.bytes.max(location.position);
        }
    }
}

/// Adds a range to a sorted list of at most [`MAX_DAMAGED`] ranges. Ranges that touch are merged.
fn add_range(list: &mut Vec<Range<Offset>>, mut range: Range<Offset>) {
    list.retain(|known| {
        let is_disjoint = known.end < range.start || range.end < known.start;
        if !is_disjoint {
            range = range.start.min(known.start)..range.end.max(known.end);
        }
        is_disjoint
    });
    let at = list.partition_point(|known| known.start < range.start);
    list.insert(at, range);
    if list.len() > MAX_DAMAGED {
        list[MAX_DAMAGED - 1].end = list[MAX_DAMAGED].end;
        list.truncate(MAX_DAMAGED);
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{IncomingBatch, Nanos, Stamp};

    use super::*;

    fn batch_at(offset: u64, location: Location) -> FramedBatch {
        let stamp = Stamp {
            base_offset: Offset(offset),
            ..Stamp::default()
        };
        FramedBatch {
            location,
            index: offset,
            batch: IncomingBatch::control(Nanos(1), b"", b"").unwrap().stamp(&stamp),
        }
    }

    #[test]
    fn a_search_begins_at_the_nearest_known_location_of_the_right_segment() {
        let mut segments = Segments::default();
        let now = Duration::ZERO;
        let location = |mebibytes: usize| Location::default().plus(mebibytes << 20);
        segments.begin_segment(now);
        let batches = [batch_at(10, location(1)), batch_at(19, location(2))];
        segments.extend(&batches, [Age::zero(now); 2]);
        segments.begin_segment(now);
        let from = |offset, known| segments.find(Offset(offset), known).unwrap().from;
        assert_eq!(
            [from(9, None), from(10, None), from(18, None)],
            [location(0), location(1), location(1)]
        );
        let known = Some((Offset(15), location(1).plus(7)));
        assert_eq!(
            [from(14, known), from(15, known)],
            [location(1), location(1).plus(7)]
        );
        assert_eq!(from(20, known), Location::start_of(Offset(20)));
    }

    #[test]
    fn damage_is_recorded_once_and_its_list_is_bounded() {
        let mut segments = Segments::default();
        let range = |from, to| Offset(from)..Offset(to);
        assert!(segments.record_damage(range(3, 5)) && segments.record_damage(range(1, 5)));
        assert!(!segments.record_damage(range(2, 5)));
        assert_eq!(segments.damaged(), [range(1, 5)]);
        for from in 1..1000 {
            assert!(segments.record_damage(range(10 * from, 10 * from + 1)));
        }
        assert_eq!(segments.damaged().len(), MAX_DAMAGED);
        assert_eq!(segments.damaged()[MAX_DAMAGED - 1].end, Offset(9991));
    }
}
