//! The scheduled records that wait in the log. Their time is in their header, so the group keeps only ranges of offsets, each with
//! the record that comes due first.
//!
//! A range *has* those of its records that come due with that one or later. Its other offsets are acknowledged, or have a run. So a
//! range can grow over records that were handled, as long as none of its own is due, and the number of ranges has a limit.
//!
//! When its first record is due, a range is read. That finds the due records, and the next few, which then need no search.

use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::Offset;

use super::changes::OffsetSet;
use super::runs::ALL_OFFSETS;
use crate::groups::RANGE_BYTES;

/// A new range takes the records up to this distance from its start, so that it saves memory and is still quick to read.
const USUAL_OFFSETS: u64 = 64;
/// A read of a range finds this many records beyond the due ones.
const UPCOMING: usize = 32;

/// A record with a time. Records come due in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scheduled {
    /// Its time, in milliseconds since 1970 like all times in this file.
    pub(crate) time: u64,
    pub(crate) offset: Offset,
}

/// Some scheduled records, as the log stores them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledRange {
    /// It begins with one of the records, unless the range was cut. So a gap at its start is a real loss.
    pub(crate) offsets: Range<Offset>,
    pub(crate) first: Scheduled,
    /// No record has a later time.
    pub(crate) last_time: u64,
    /// Their number. It is an estimate between a cut and the next read, and only reports use it.
    pub(crate) records: u64,
}

impl ScheduledRange {
    const fn of(record: Scheduled) -> Self {
        Self {
            offsets: record.offset..record.offset.plus(1),
            first: record,
            last_time: record.time,
            records: 1,
        }
    }

    fn join(&mut self, other: &Self) {
        self.offsets = self.offsets.start.min(other.offsets.start)..self.offsets.end.max(other.offsets.end);
        self.first = self.first.min(other.first);
        self.last_time = self.last_time.max(other.last_time);
        self.records = self.records.saturating_add(other.records);
    }

    const fn is_due(&self, now: u64) -> bool {
        self.first.time <= now
    }

    /// How many records of a due range are due, if their times are spread evenly.
    fn due_records(&self, now: u64) -> u64 {
        if self.last_time <= now || self.records == 0 {
            return self.records;
        }
        let passed = u128::from(now - self.first.time);
        let others = u128::from(self.records - 1) * passed / u128::from(self.last_time - self.first.time);
        1 + others as u64
    }
}

fn add_to(range: &mut Option<ScheduledRange>, record: Scheduled) {
    let single = ScheduledRange::of(record);
    match range {
        Some(range) => range.join(&single),
        None => *range = Some(single),
    }
}

/// What the last read of a range has found.
#[derive(Clone, Debug, Default)]
struct Upcoming {
    /// Its first records, in their order. If there are none, the range has to be read.
    known: Vec<Scheduled>,
    others: Option<ScheduledRange>,
}

/// The read of a range, which may take many batches.
#[derive(Clone, Debug)]
struct Scan {
    start: Offset,
    unread: Range<Offset>,
    first: Scheduled,
    /// The earliest records so far, and how many it may keep.
    earliest: BinaryHeap<Scheduled>,
    capacity: usize,
    others: Option<ScheduledRange>,
}

/// What has to be done for the range that is due.
pub(crate) enum Step {
    /// The schedule no longer has these records, which are due. Their range had these offsets.
    Due(Vec<Offset>, Range<Offset>),
    /// The records at these offsets have to be passed to [`Schedule::read`].
    Read(Range<Offset>),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule {
    /// By their first offset. They do not overlap.
    ranges: BTreeMap<Offset, (ScheduledRange, Upcoming)>,
    by_time: BTreeSet<(Scheduled, Offset)>,
    records: u64,
    /// The number of records in all [`Upcoming::known`].
    known: usize,
    scan: Option<Scan>,
    /// The offsets whose ranges have changed since the group's last entry. Those from `tracked_below` on are not listed.
    changed: OffsetSet,
    tracked_below: Offset,
    has_changed: bool,
}

impl Schedule {
    /// The number of ranges.
    pub(crate) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(crate) const fn records(&self) -> u64 {
        self.records
    }

    /// An estimate of the records that are due.
    pub(crate) fn due_records(&self, now: u64) -> u64 {
        let due = self.within(ALL_OFFSETS).filter(|range| range.is_due(now));
        due.map(|range| range.due_records(now))
            .fold(0, u64::saturating_add)
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        let found = self.known + self.scan.as_ref().map_or(0, |scan| scan.earliest.len());
        self.len() as u64 * 2 * RANGE_BYTES + (found * size_of::<Scheduled>()) as u64
    }

    pub(crate) fn first_offset(&self) -> Option<Offset> {
        self.ranges.first_key_value().map(|(start, _)| *start)
    }

    pub(crate) fn first_time(&self) -> Option<u64> {
        self.by_time.first().map(|(first, _)| first.time)
    }

    /// The ranges that overlap `offsets`.
    pub(crate) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = &ScheduledRange> {
        let before = self.ranges.range(..offsets.start).next_back();
        let ranges = before.into_iter().chain(self.ranges.range(offsets.start..));
        ranges
            .map(|(_, (range, _))| range)
            .skip_while(move |range| range.offsets.end <= offsets.start)
            .take_while(move |range| range.offsets.start < offsets.end)
    }

    pub(crate) fn overlaps(&self, offsets: Range<Offset>) -> bool {
        self.within(offsets).next().is_some()
    }

    /// The parts of `offsets` that lie in due ranges.
    pub(crate) fn due_within(&self, offsets: Range<Offset>, now: u64) -> impl Iterator<Item = Range<Offset>> {
        let due = self
            .within(offsets.clone())
            .filter(move |range| range.is_due(now));
        due.map(move |range| range.offsets.start.max(offsets.start)..range.offsets.end.min(offsets.end))
    }

    pub(crate) fn has(&self, record: Scheduled) -> bool {
        let mut around = self.within(record.offset..record.offset.plus(1));
        around.any(|range| range.first <= record)
    }

    /// Adds records, in the order of their offsets. Each is not due, or the schedule [has](Self::has) it already. A range grows only
    /// over offsets that `may_span` accepts.
    pub(super) fn add(&mut self, records: &[Scheduled], now: u64, may_span: impl Fn(Range<Offset>) -> bool) {
        let takes = |range: &ScheduledRange, offset: Offset| {
            let is_near = range.offsets.start.distance_to(offset) < USUAL_OFFSETS;
            offset < range.offsets.end
                || (is_near && !range.is_due(now) && may_span(range.offsets.end..offset))
        };
        let mut records = records.iter().copied().peekable();
        while let Some(record) = records.next() {
            let mut range = ScheduledRange::of(record);
            if let Some((&start, (before, _))) = self.ranges.range(..=record.offset).next_back()
                && takes(before, record.offset)
            {
                range.join(before);
                self.remove(start);
            }
            let next_range = self.ranges.range(record.offset..).next().map(|(start, _)| *start);
            let is_before_next = |offset| next_range.is_none_or(|start| offset < start);
            while let Some(next) =
                records.next_if(|next| is_before_next(next.offset) && takes(&range, next.offset))
            {
                range.join(&ScheduledRange::of(next));
            }
            self.insert(range);
        }
    }

    /// Joins neighbours, the nearest ones first, until there are at most `limit` ranges or none can be joined.
    pub(super) fn shrink_to(&mut self, limit: usize, now: u64, may_span: impl Fn(Range<Offset>) -> bool) {
        while self.len() > limit {
            let ranges = self.ranges.values().map(|(range, _)| range);
            let neighbours = ranges.clone().zip(ranges.skip(1));
            let joinable = neighbours.filter(|(one, other)| {
                !one.is_due(now) && !other.is_due(now) && may_span(one.offsets.end..other.offsets.start)
            });
            let mut pairs = Vec::from_iter(joinable.map(|(one, other)| {
                let length = one.offsets.start.distance_to(other.offsets.end);
                (length, one.offsets.start, other.offsets.start)
            }));
            if pairs.is_empty() {
                return;
            }
            // Many are joined at once, so that this search is rare.
            pairs.sort_unstable();
            pairs.truncate(pairs.len().div_ceil(4));
            let mut joined = BTreeSet::new();
            for (_, one, other) in pairs {
                if joined.contains(&one) || joined.contains(&other) {
                    continue;
                }
                joined.extend([one, other]);
                if let (Some((mut one, _)), Some((other, _))) = (self.remove(one), self.remove(other)) {
                    one.join(&other);
                    self.insert(one);
                }
            }
        }
    }

    /// Takes offsets out of their ranges.
    pub(super) fn cut(&mut self, offsets: Range<Offset>) {
        if offsets.is_empty() {
            return;
        }
        for range in Vec::from_iter(self.within(offsets.clone()).cloned()) {
            self.remove(range.offsets.start);
            let mut left = range.records;
            for part in [range.offsets.start..offsets.start, offsets.end..range.offsets.end] {
                if !part.is_empty() {
                    let records = left.min(part.start.distance_to(part.end));
                    left -= records;
                    self.insert(ScheduledRange {
                        offsets: part,
                        records,
                        ..range
                    });
                }
            }
        }
    }

    /// The next step towards the due records; `None` if none is due. One step gives about `most` of them at most.
    pub(super) fn step(&mut self, now: u64, most: usize) -> Option<Step> {
        if let Some(scan) = self.scan.take_if(|scan| scan.unread.is_empty()) {
            let (range, _) = self.remove(scan.start)?;
            let upcoming = Upcoming {
                known: scan.earliest.into_sorted_vec(),
                others: scan.others,
            };
            return Some(Step::Due(self.take_due(upcoming, now), range.offsets));
        }
        let &(_, start) = self.by_time.first().filter(|(first, _)| first.time <= now)?;
        let (range, upcoming) = self.ranges.get(&start)?;
        if !upcoming.known.is_empty() {
            let (range, upcoming) = self.remove(start)?;
            return Some(Step::Due(self.take_due(upcoming, now), range.offsets));
        }
        let scan = self.scan.get_or_insert_with(|| Scan {
            start,
            unread: range.offsets.clone(),
            first: range.first,
            earliest: BinaryHeap::new(),
            capacity: most + UPCOMING,
            others: None,
        });
        Some(Step::Read(scan.unread.clone()))
    }

    /// Takes the scheduled records of the offsets that [`Step::Read`] has named, up to `end`. Returns whether any of those that the
    /// range has is due.
    pub(super) fn read(&mut self, records: impl Iterator<Item = Scheduled>, end: Offset, now: u64) -> bool {
        let Some(scan) = &mut self.scan else {
            return false;
        };
        let mut has_due = false;
        for record in records.filter(|record| *record >= scan.first) {
            has_due |= record.time <= now;
            scan.earliest.push(record);
            let is_surplus = |last: &Scheduled| last.time > now && scan.earliest.len() > UPCOMING;
            if (scan.earliest.len() > scan.capacity || scan.earliest.peek().is_some_and(is_surplus))
                && let Some(last) = scan.earliest.pop()
            {
                add_to(&mut scan.others, last);
            }
        }
        scan.unread.start = end;
        has_due
    }

    /// Returns the due records of a range that was removed, and makes the rest a range again.
    fn take_due(&mut self, mut upcoming: Upcoming, now: u64) -> Vec<Offset> {
        // A record may have been left to the others while it was not due yet, and precede known ones.
        let first_other = upcoming.others.as_ref().map(|others| others.first);
        let usable = upcoming
            .known
            .partition_point(|record| first_other.is_none_or(|first| *record < first));
        let due = upcoming.known[..usable].partition_point(|record| record.time <= now);
        for record in upcoming.known.drain(usable.min(due + UPCOMING)..) {
            add_to(&mut upcoming.others, record);
        }
        let mut due = Vec::from_iter(upcoming.known.drain(..due).map(|record| record.offset));
        due.sort_unstable();
        upcoming.known.shrink_to_fit();
        let mut rest = upcoming.others.clone();
        for record in &upcoming.known {
            add_to(&mut rest, *record);
        }
        if let Some(rest) = rest {
            self.insert_with(rest, upcoming);
        }
        due
    }

    /// Adds a range that overlaps no other.
    pub(super) fn insert(&mut self, range: ScheduledRange) {
        self.insert_with(range, Upcoming::default());
    }

    fn insert_with(&mut self, range: ScheduledRange, upcoming: Upcoming) {
        self.note_change(&range.offsets);
        self.records = self.records.wrapping_add(range.records);
        self.known += upcoming.known.len();
        self.by_time.insert((range.first, range.offsets.start));
        self.ranges.insert(range.offsets.start, (range, upcoming));
    }

    fn remove(&mut self, start: Offset) -> Option<(ScheduledRange, Upcoming)> {
        let (range, upcoming) = self.ranges.remove(&start)?;
        self.note_change(&range.offsets);
        self.records = self.records.wrapping_sub(range.records);
        self.known -= upcoming.known.len();
        self.by_time.remove(&(range.first, start));
        self.scan.take_if(|scan| scan.start == start);
        Some((range, upcoming))
    }

    fn note_change(&mut self, offsets: &Range<Offset>) {
        self.has_changed = true;
        self.changed
            .insert(offsets.start..offsets.end.min(self.tracked_below));
    }

    /// Whether the group's next entry has to include the schedule.
    pub(super) fn is_in_use(&self) -> bool {
        self.has_changed || !self.is_empty()
    }

    /// The offsets within `open` whose ranges may have changed since [`Self::begin_changes`].
    pub(super) fn changes(&self, open: &Range<Offset>) -> Vec<Range<Offset>> {
        let mut changes = OffsetSet::default();
        let untracked = self.tracked_below..open.end;
        for offsets in self.changed.iter().chain([untracked]) {
            changes.insert(offsets.start.max(open.start)..offsets.end.min(open.end));
        }
        changes.iter().collect()
    }

    /// The log has the schedule as it is now. No range reaches beyond `next`.
    pub(super) fn begin_changes(&mut self, next: Offset) {
        self.changed = OffsetSet::default();
        self.tracked_below = next;
        self.has_changed = false;
    }
}
