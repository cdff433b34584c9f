//! Copies failed records out of their batch, so that a few of them do not keep a large batch in memory.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Batch, Cutter, Offset, PlainBatch};

/// A batch that a group keeps for only a few failed records.
#[derive(Debug)]
pub struct PartlyFailedBatch {
    /// The offsets for which the group keeps the batch.
    pub(super) range: Range<Offset>,
    /// Those of the failed records, in their order.
    pub(super) failed: Vec<Range<Offset>>,
    pub(super) batch: Batch,
}

/// The failed records of a [`PartlyFailedBatch`] in a batch of their own, which is smaller.
#[derive(Debug)]
pub struct FailedRecords {
    /// The offsets for which the group keeps the whole batch.
    pub(super) range: Range<Offset>,
    pub(super) batch: Batch,
}

impl PartlyFailedBatch {
    /// The batch as it is stored.
    pub const fn batch(&self) -> &Batch {
        &self.batch
    }

    /// Cuts the failed records out of the plain form of [`Self::batch`]. `None` if that would free no memory.
    pub fn cut(self, plain: PlainBatch) -> Option<FailedRecords> {
        let base = plain.base_offset();
        let mut wanted = self.failed.iter().peekable();
        let cut = Cutter::new(plain).matching(self.range.clone(), usize::MAX, |record| {
            let offset = record.offset(base);
            while wanted.next_if(|part| part.end <= offset).is_some() {}
            wanted.peek().is_some_and(|part| part.contains(&offset))
        })?;
        let is_smaller = cut.batch.len() < self.batch.len();
        is_smaller.then_some(FailedRecords {
            range: self.range,
            batch: cut.batch,
        })
    }
}
