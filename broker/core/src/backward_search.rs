//! [`BackwardSearch`]: finds the first of the last records of a shard, with reads that only go forwards.
//!
//! Any number of offsets may have no record. So the search steps back from the end in distances that double. Such a step may pass many
//! records, as it does after an offset jump. The search then bisects what it has passed, and so reads little before the wanted record.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::Offset;

/// What a [`BackwardSearch`] needs next, or its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchStep {
    /// Read the first of these offsets, and as many more as is convenient. Then call [`BackwardSearch::add`].
    Read(Range<Offset>),
    /// The offset of the wanted record.
    Found(Offset),
    /// The shard has fewer records.
    TooFew,
}

/// The search for the record that has a given distance to the end of a shard.
#[derive(Debug)]
pub struct BackwardSearch {
    /// The offsets that may have the wanted record. All later records are counted.
    candidates: Range<Offset>,
    /// How many records are still to be counted.
    missing: u64,
    /// The length of the next step back, in offsets.
    stride: u64,
    /// The reads that have ended before the end of `candidates`, in rising order, with their numbers of records. Every second one
    /// halves the distance to that end, so there are at most about 128.
    short_reads: Vec<(Range<Offset>, u64)>,
    was_last_read_short: bool,
}

impl BackwardSearch {
    /// A search for the first of the last `records` at these offsets.
    pub const fn new(offsets: Range<Offset>, records: u64) -> Self {
        Self {
            candidates: offsets,
            missing: records,
            stride: records,
            short_reads: Vec::new(),
            was_last_read_short: false,
        }
    }

    /// How many records have not been found yet.
    pub const fn missing(&self) -> u64 {
        self.missing
    }

    /// Decides on the next step.
    pub fn step(&mut self) -> SearchStep {
        if self.missing == 0 {
            return SearchStep::Found(self.candidates.end);
        }
        while let Some((read, records)) = self
            .short_reads
            .pop_if(|(read, _)| read.end == self.candidates.end)
        {
            if records >= self.missing {
                // Only the number of its records was kept.
                return SearchStep::Read(read);
            }
            self.missing -= records;
            self.candidates.end = read.start;
        }
        if self.candidates.is_empty() {
            return SearchStep::TooFew;
        }
        let end = self.candidates.end;
        let from = match self.short_reads.last() {
            Some((read, _)) if self.was_last_read_short => read.end.plus(read.end.distance_to(end) / 2),
            // The rest may be a single batch or jump, which a bisection would read many times.
            Some((read, _)) => read.end,
            None => {
                let from = Offset(end.0.saturating_sub(self.stride));
                self.stride = self.stride.saturating_mul(2);
                from.max(self.candidates.start)
            }
        };
        SearchStep::Read(from..end)
    }

    /// Takes the result of [`SearchStep::Read`]: the offsets that were `read`, and in rising order those of them that have `records`.
    pub fn add(&mut self, read: Range<Offset>, records: &[Range<Offset>]) {
        let length = |range: &Range<Offset>| range.start.distance_to(range.end);
        self.was_last_read_short = read.end < self.candidates.end;
        if self.was_last_read_short {
            self.short_reads.push((read, records.iter().map(length).sum()));
            return;
        }
        for range in records.iter().rev() {
            if length(range) >= self.missing {
                self.candidates.end = Offset(range.end.0 - self.missing);
                self.missing = 0;
                return;
            }
            self.missing -= length(range);
        }
        self.candidates.end = read.start;
    }
}
