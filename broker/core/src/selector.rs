//! Turns the deliveries of a subscription into those that its key filter lets through. It needs no shard, and so no lock.

use alloc::vec::Vec;
use core::mem;
use core::ops::Range;

use felix_wire::{Batch, Cutter, Gap, KeyFilter, Lost, Offset, PlainBatch, Record, Selection};

/// About how many bytes a record takes in a batch beside its key, headers and value.
const RECORD_OVERHEAD: usize = 4;

/// The next item for a subscriber with a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selected {
    /// A range of offsets, and its matching records if it has any. The range may reach beyond their batch on both sides.
    Range(Range<Offset>, Option<Matches>),
    /// Records that the subscriber will not get, whether they match or not.
    Gap(Gap),
}

/// The matching records of one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Matches {
    /// A batch that has them: the stored one, which may be compressed, or a plain cut.
    pub batch: Batch,
    /// Which of its records they are.
    pub selection: Selection,
    /// How many they are.
    pub records: u64,
    /// Whether they were cut out of the stored batch, so that this one shares no memory with it.
    pub is_cut: bool,
}

/// The filter of one subscription, and how far it has been applied. Its items cover every offset once, in order. Ranges without a
/// match are merged into the next item, or wait for [`Self::report_position`].
#[derive(Debug)]
pub struct Selector {
    filter: KeyFilter,
    /// The end of the last item.
    reported: Offset,
    /// No record matches from `reported` up to here.
    next: Offset,
}

impl Selector {
    /// A selector for a subscription whose deliveries begin at `from`.
    pub const fn new(filter: KeyFilter, from: Offset) -> Self {
        Self {
            filter,
            reported: from,
            next: from,
        }
    }

    /// The first offset that has been neither filtered nor skipped.
    pub const fn next_offset(&self) -> Offset {
        self.next
    }

    /// Skips the offsets below `offset`, of which the shard says that no record matches.
    pub fn skip_to(&mut self, offset: Offset) {
        self.next = self.next.max(offset);
    }

    /// Filters the subscription's next delivery, which has these `offsets` of a batch, and appends an item to `out` if a record matches.
    /// `plain` is the `stored` batch with its records unpacked. Records of more than `max_cut_bytes` are not cut out of it.
    pub fn select_batch(
        &mut self,
        offsets: Range<Offset>,
        stored: Batch,
        plain: PlainBatch,
        max_cut_bytes: usize,
        out: &mut Vec<Selected>,
    ) {
        self.next = offsets.end;
        if let Some(matches) = matches(&self.filter, stored, plain, offsets.start, max_cut_bytes) {
            out.push(Selected::Range(self.take_unreported(), Some(matches)));
        }
    }

    /// The same for a gap, which always yields an item.
    pub fn select_gap(&mut self, gap: Gap, out: &mut Vec<Selected>) {
        // A gap without an end has offsets of a former incarnation.
        if let Some(to) = gap.to {
            self.skip_to(gap.from);
            self.report_position(out);
            self.reported = to;
            self.next = to;
        }
        let lost = match gap.lost {
            Lost::Exactly(records) | Lost::AtMost(records) => Lost::AtMost(records),
            Lost::Unknown => Lost::Unknown,
        };
        out.push(Selected::Gap(Gap { lost, ..gap }));
    }

    /// Lets the last of the `items` of a poll cover the offsets that were passed after it.
    pub fn extend_last(&mut self, items: &mut [Selected]) {
        if let Some(Selected::Range(range, _)) = items.last_mut() {
            range.end = self.take_unreported().end;
        }
    }

    /// Appends an item without records for the offsets that were passed since the last item, if there are any.
    pub fn report_position(&mut self, out: &mut Vec<Selected>) {
        if self.reported < self.next {
            out.push(Selected::Range(self.take_unreported(), None));
        }
    }

    const fn take_unreported(&mut self) -> Range<Offset> {
        mem::replace(&mut self.reported, self.next)..self.next
    }
}

/// The records of a batch from `from` on that match. If they have half of its bytes, the batch stays as it is stored, because a copy
/// would save little. It also does if they have more than `max_cut_bytes`.
fn matches(
    filter: &KeyFilter,
    stored: Batch,
    batch: PlainBatch,
    from: Offset,
    max_cut_bytes: usize,
) -> Option<Matches> {
    if batch.is_control() {
        return None;
    }
    let base = batch.base_offset();
    // The index and the offset of each matching record.
    let mut matching = Vec::new();
    let mut matching_bytes = 0;
    let mut other_bytes = 0;
    for (index, record) in (0..).zip(batch.records().flatten()) {
        let offset = record.offset(base);
        let bytes = record.size() + RECORD_OVERHEAD;
        if offset >= from && filter.matches(record.key) {
            matching.push((index, offset));
            matching_bytes += bytes;
        } else {
            other_bytes += bytes;
        }
    }
    let records = matching.len() as u64;
    let (batch, selection, is_cut) = if other_bytes == 0 {
        (stored, Selection::All, false)
    } else if matching_bytes < other_bytes && matching_bytes <= max_cut_bytes {
        (cut(batch, &matching)?, Selection::All, true)
    } else {
        let indices = matching.iter().map(|(index, _)| *index);
        (stored, Selection::of(indices), false)
    };
    Some(Matches {
        batch,
        selection,
        records,
        is_cut,
    })
}

/// A batch with only these records; `None` if there are none.
fn cut(batch: PlainBatch, matching: &[(u32, Offset)]) -> Option<Batch> {
    let base = batch.base_offset();
    let range = matching.first()?.1..matching.last()?.1.plus(1);
    let mut offsets = matching.iter().map(|(_, offset)| *offset).peekable();
    let is_next = |record: &Record<'_>| offsets.next_if_eq(&record.offset(base)).is_some();
    // A cut that leaves out half of the bytes is not longer than the largest batch, so it does not end early.
    Some(Cutter::new(batch).matching(range, usize::MAX, is_next)?.batch)
}
