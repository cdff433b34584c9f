//! [`End`]: where a log ends, as its state file stores it.

use felix_wire::{Batch, Nanos, Offset, Term};

use crate::formats::frame::MAX_INDEX;

/// Where a log ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// The offset of the next record.
    pub offset: Offset,
    /// The log index of the last batch. The first batch of a log has index 1.
    pub index: u64,
    /// The term of the last batch, or 0 if none is known.
    pub term: Term,
    /// The append time of the last batch, or 0 if none is known.
    pub time: Nanos,
}

impl End {
    /// The end after the batch with this log index.
    pub fn after(batch: &Batch, index: u64) -> Self {
        Self {
            offset: batch.next_offset(),
            index,
            term: batch.stamp().term,
            time: batch.append_time(),
        }
    }

    /// Skips missing batches. The index advances by the number of offsets: each batch took at least one, so no index is used twice.
    /// An absurd offset in a file cannot push the index so far that later batches would count as damaged.
    pub fn skip_to(&mut self, offset: Offset) {
        let headroom = (MAX_INDEX / 2).saturating_sub(self.index);
        self.index += self.offset.distance_to(offset).min(headroom);
        self.offset = offset;
    }
}
