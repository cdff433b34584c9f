//! Where a reader begins whose start lies within transactions.
//!
//! It goes back to the oldest of them, and keeps its start as its *cutoff*. Below that, it gets only the records of those transactions.
//! The log tells which they are, so a reader needs only the one offset to resume at any leader.

use alloc::collections::BTreeMap;
use core::ops::Range;

use felix_wire::{Offset, ProducerId, Start};

use super::read::hidden_batch;
use super::{State, Transactions, stored};
use crate::cursor::Delivery;

/// Where a new reader begins in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReaderStart {
    /// Its first offset.
    pub from: Offset,
    /// The offset of its start, if that lies above `from`; otherwise 0.
    pub cutoff: Offset,
}

impl Transactions {
    /// See [`Shard::reader_start`](crate::Shard::reader_start).
    pub(crate) fn reader_start(&self, start: Start, offset: Offset) -> ReaderStart {
        let earlier = match start {
            Start::Latest | Start::Time(_) => self.oldest_around(offset),
            Start::Earliest | Start::Offset(_) => None,
        };
        ReaderStart {
            from: earlier.unwrap_or(offset),
            cutoff: earlier.map_or(Offset::ZERO, |_| offset),
        }
    }

    /// See [`Shard::last_boundary`](crate::Shard::last_boundary).
    pub(crate) fn last_boundary(&self, mut offset: Offset) -> Offset {
        while let Some(begin) = self.oldest_around(offset) {
            offset = begin;
        }
        offset
    }

    /// The beginning of the oldest known transaction that was open at this offset, and is not aborted.
    fn oldest_around(&self, offset: Offset) -> Option<Offset> {
        let committed = self
            .ended
            .iter()
            .filter(|entry| entry.state == State::Committed && entry.written_at >= offset);
        let oldest = committed
            .map(|entry| entry.begin)
            .fold(self.stable_offset(offset), Offset::min);
        (oldest < offset).then_some(oldest)
    }
}

/// Hides what a reader does not get below its cutoff. For that it first has to scan the batches up to there.
#[derive(Clone, Debug)]
pub struct CutoffFilter {
    offsets: Range<Offset>,
    scanned_to: Offset,
    /// The first scanned record of each transaction that is open at `scanned_to`.
    open: BTreeMap<ProducerId, Offset>,
}

impl CutoffFilter {
    /// `offsets` reach from the reader's position to its cutoff. `None` if the reader has passed that.
    pub fn new(offsets: Range<Offset>) -> Option<Self> {
        (!offsets.is_empty()).then(|| Self {
            scanned_to: offsets.start,
            offsets,
            open: BTreeMap::new(),
        })
    }

    /// The offsets that it was made for.
    pub const fn offsets(&self) -> &Range<Offset> {
        &self.offsets
    }

    /// The offset from which [`Self::scan`] needs deliveries, if any.
    pub fn wanted(&self) -> Option<Offset> {
        (self.scanned_to < self.offsets.end).then_some(self.scanned_to)
    }

    /// Takes the next batches as they are stored, whether or not they are committed.
    pub fn scan(&mut self, deliveries: &[Delivery]) {
        for delivery in deliveries {
            if let Delivery::Batch { from, batch, .. } = delivery
                && *from < self.offsets.end
            {
                if batch.is_control() {
                    for ended in stored::entries_in(batch).filter(|entry| !entry.is_open()) {
                        self.open.remove(&ended.transaction.producer);
                    }
                } else if batch.is_transactional() {
                    self.open.entry(batch.header().origin.producer).or_insert(*from);
                }
            }
            self.scanned_to = delivery.end().unwrap_or(self.scanned_to);
        }
    }

    /// Replaces the records that precede the reader's start, as if they were aborted. The scan must be complete.
    pub fn hide(&self, deliveries: &mut [Delivery]) {
        for delivery in deliveries {
            if let Delivery::Batch { from, to, batch } = delivery
                && *from >= self.offsets.start
                && *to <= self.offsets.end
                && !batch.is_control()
                && self
                    .open
                    .get(&batch.header().origin.producer)
                    .is_none_or(|first| *first >= *to)
            {
                *batch = hidden_batch();
            }
        }
    }
}
