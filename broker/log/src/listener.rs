//! What a log tells the shard that it belongs to, and what it asks of it.

use felix_wire::{Batch, Nanos, Offset, Term};

use crate::frame::MAX_INDEX;

/// The shard that a log belongs to. It is called from the log's threads, and may use the log meanwhile.
pub trait LogListener: Send + Sync {
    /// Recovery has found something that the shard has to know again. The oldest comes first.
    fn replay(&self, replayed: Replayed<'_>);
    /// Recovery is done. The log takes batches from `end` on, and all before is safe.
    fn opened(&self, end: End);
    /// The log is safe up to `offset`.
    fn synced_to(&self, offset: Offset);
    /// The log could not be opened, or takes no more batches. Those that were not safe may or may not be stored.
    fn failed(&self);
    /// Whoever was told that room is coming may ask again.
    fn capacity_changed(&self);
    /// What the shard has learnt from all batches that are safe. A later recovery gives it back in place of those batches.
    fn summary(&self) -> Vec<u8>;
    /// Whether retention may remove the batches below `offset` now. If not, the log asks again a tick later, unless the disk is
    /// too full even for a control batch.
    fn may_remove_below(&self, offset: Offset) -> bool;
    /// Retention has removed the batches below `offset`.
    fn removed_below(&self, offset: Offset);
    /// Whether other brokers stamp batches of this log. Their field `synced` then says nothing about this disk.
    fn is_replicated(&self) -> bool {
        false
    }
    /// Whether the log will never be cut before `end`. A state file waits for that.
    fn is_committed(&self, _end: End) -> bool {
        true
    }
    /// The note with this serial number is safe. It stands for all earlier ones, which may still be reported later.
    fn hard_state_synced(&self, _serial: u64) {}
}

/// A part of a shard's past.
#[derive(Clone, Copy, Debug)]
pub enum Replayed<'a> {
    /// What [`LogListener::summary`] once gave. It stands for all batches before the next one.
    Summary(&'a [u8]),
    /// A batch that is kept.
    Batch(&'a Batch),
    /// Batches are missing here, so what was recalled until now may be out of date.
    Hole,
}

/// Where a log ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// The offset of the next record.
    pub offset: Offset,
    /// The number of the last batch. Batches are numbered from 1.
    pub index: u64,
    /// The term of the last batch, or 0 if none is known.
    pub term: Term,
    /// The append time of the last batch, or 0 if none is known.
    pub time: Nanos,
}

impl End {
    pub(crate) fn after(batch: &Batch, index: u64) -> Self {
        Self {
            offset: batch.next_offset(),
            index,
            term: batch.stamp().term,
            time: batch.append_time(),
        }
    }

    /// Moves over missing batches. Each took an offset at least, so no number is used twice.
    /// An absurd offset in a file cannot push the index so far that later batches would count as damaged.
    pub(crate) fn skip_to(&mut self, offset: Offset) {
        let headroom = (MAX_INDEX / 2).saturating_sub(self.index);
        self.index += self.offset.distance_to(offset).min(headroom);
        self.offset = offset;
    }
}
