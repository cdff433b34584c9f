//! The ring: a queue of a shard's latest batches, and positions in it. The shard keeps it within a budget of bytes.

use alloc::collections::VecDeque;

use felix_wire::{Batch, Offset};

use crate::limits::{BATCH_OVERHEAD, ENTRY_BYTES};

/// A position in a shard, as totals of all that came before it. Counting bytes and records beside offsets makes every lag and every
/// loss one subtraction, whether or not the ring still has the batches in between.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// The next offset.
    pub(crate) offset: Offset,
    /// Bytes of the earlier batches, each with [`BATCH_OVERHEAD`]. Other comments call this total a byte position.
    pub(crate) bytes: u64,
    /// Number of earlier records.
    pub(crate) records: u64,
    /// Number of earlier batches. The ring computes the index of the next batch from it, without a search.
    pub(crate) batches: u64,
}

impl Position {
    /// The position after `batch`, which must begin at this position.
    pub(crate) fn after(self, batch: &Batch) -> Self {
        Self {
            offset: batch.next_offset(),
            bytes: self.bytes + cost(batch.len()),
            records: self.records + u64::from(batch.record_count()),
            batches: self.batches + 1,
        }
    }

    /// The position with the higher offset.
    pub(crate) fn max_offset(self, other: Self) -> Self {
        if other.offset > self.offset { other } else { self }
    }

    /// The position with the lower offset.
    pub(crate) fn min_offset(self, other: Self) -> Self {
        if other.offset < self.offset { other } else { self }
    }
}

/// The bytes that a batch of this length counts against the ring's budget, and against a subscription's window (its lag limit).
pub(crate) const fn cost(batch_len: usize) -> u64 {
    batch_len as u64 + BATCH_OVERHEAD
}

/// A batch and its position.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) batch: Batch,
    pub(crate) start: Position,
    pub(crate) end: Position,
}

const _: () = assert!(size_of::<Entry>() as u64 <= ENTRY_BYTES);

/// Capacity that an empty queue keeps, so that a quiet shard does not allocate again and again.
const KEPT_CAPACITY: usize = 8;

/// Shrinks a queue whose capacity is more than twice its length, because [`BATCH_OVERHEAD`] assumes at most twice. Afterwards the
/// length has to fall by a quarter or grow by half before the next reallocation, so the amortized cost is small.
pub(crate) fn shrink_if_sparse<T>(queue: &mut VecDeque<T>) {
    if queue.capacity() > KEPT_CAPACITY.max(2 * queue.len()) {
        queue.shrink_to(KEPT_CAPACITY.max(queue.len() + queue.len() / 2));
    }
}

/// Consecutive batches, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Entries(VecDeque<Entry>);

impl Entries {
    pub(crate) fn first(&self) -> Option<&Entry> {
        self.0.front()
    }

    pub(crate) fn last(&self) -> Option<&Entry> {
        self.0.back()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        match (self.0.front(), self.0.back()) {
            (Some(first), Some(last)) => last.end.bytes - first.start.bytes,
            _ => 0,
        }
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        assert!(
            self.last().is_none_or(|last| last.end == entry.start),
            "batches are consecutive"
        );
        self.0.push_back(entry);
    }

    pub(crate) fn pop_first(&mut self) -> Option<Entry> {
        let first = self.0.pop_front();
        shrink_if_sparse(&mut self.0);
        first
    }

    /// Drops the batches that end after `offset`.
    pub(crate) fn truncate_after(&mut self, offset: Offset) {
        self.0
            .truncate(self.0.partition_point(|entry| entry.end.offset <= offset));
        shrink_if_sparse(&mut self.0);
    }

    /// Drops the batches that end at or before `offset`.
    pub(crate) fn remove_before(&mut self, offset: Offset) {
        self.0
            .drain(..self.0.partition_point(|entry| entry.end.offset <= offset));
        shrink_if_sparse(&mut self.0);
    }

    /// The batch that begins at `position`, or contains it.
    pub(crate) fn at(&self, position: Position) -> Option<&Entry> {
        let before = position.batches.checked_sub(self.first()?.start.batches)?;
        self.0.get(usize::try_from(before).ok()?)
    }

    /// The first batch that satisfies `wanted`. All later batches have to satisfy it too.
    pub(crate) fn first_where(&self, wanted: impl Fn(&Entry) -> bool) -> Option<&Entry> {
        self.0.get(self.0.partition_point(|entry| !wanted(entry)))
    }

    /// The last batch that satisfies `wanted`. All earlier batches have to satisfy it too. The newest batch is tried first, because
    /// it is the usual result, and a binary search of a full ring would cost a dozen cache misses.
    pub(crate) fn last_where(&self, wanted: impl Fn(&Entry) -> bool) -> Option<&Entry> {
        if let Some(last) = self.0.back().filter(|last| wanted(last)) {
            return Some(last);
        }
        self.0.get(self.0.partition_point(wanted).checked_sub(1)?)
    }
}
