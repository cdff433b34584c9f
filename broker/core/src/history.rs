//! The part of a shard's log that is in memory: the ring, and how far it is synced.
//!
//! ```text
//!            earliest            tail (safe)            end
//!               |  readable         |  not safe yet      |
//!   let go  ----+-------------------+--------------------+----> next batch
//! Batches between tail and end are in the ring, but can be neither read nor evicted.

use felix_wire::{Batch, Nanos, Offset, Stamp, Term};

use crate::ring::{Entries, Entry, Mark};

/// The latest batches of a shard, and how far readers see them.
#[derive(Debug)]
pub(crate) struct History {
    ring: Entries,
    tail: Mark,
    end: Mark,
    /// The stamp of the last evicted batch, if there was one.
    let_go: Option<Stamp>,
    /// The term of the batch before the first one.
    first_term: Term,
}

impl History {
    /// An empty history that begins at `offset`, behind a batch of this term.
    pub(crate) fn new(offset: Offset, first_term: Term) -> Self {
        let start = Mark {
            offset,
            ..Mark::default()
        };
        Self {
            ring: Entries::default(),
            tail: start,
            end: start,
            let_go: None,
            first_term,
        }
    }

    /// The batches in the ring, synced or not.
    pub(crate) const fn ring(&self) -> &Entries {
        &self.ring
    }

    /// The end of the synced batches, which are the ones that readers see. Kafka calls it the high watermark.
    pub(crate) const fn tail(&self) -> Mark {
        self.tail
    }

    /// The end of the last batch, synced or not.
    pub(crate) const fn end(&self) -> Mark {
        self.end
    }

    /// The start of the first batch that readers can still get.
    pub(crate) fn earliest(&self) -> Mark {
        self.ring
            .first()
            .map_or(self.tail, |entry| entry.start)
            .min_offset(self.tail)
    }

    /// The append time of the last evicted batch.
    pub(crate) fn let_go_at(&self) -> Option<Nanos> {
        self.let_go.map(|stamp| stamp.append_time)
    }

    /// The term of the last batch.
    pub(crate) fn last_term(&self) -> Term {
        let in_ring = self.ring.last().map(|entry| entry.batch.stamp());
        in_ring
            .or(self.let_go)
            .map_or(self.first_term, |stamp| stamp.term)
    }

    /// Bytes that are not synced yet, and so cannot be evicted.
    pub(crate) const fn unsynced_bytes(&self) -> u64 {
        self.end.bytes - self.tail.bytes
    }

    /// Adds a batch that begins at the end.
    pub(crate) fn push(&mut self, batch: Batch) {
        let start = self.end;
        self.end = start.after(&batch);
        self.ring.push(Entry {
            batch,
            start,
            end: self.end,
        });
    }

    /// The log is synced up to `offset`. Returns whether the tail has moved.
    pub(crate) fn make_safe(&mut self, offset: Offset) -> bool {
        let safe = self.ring.last_where(|entry| entry.end.offset <= offset);
        match safe.map(|entry| entry.end) {
            Some(safe) if safe.offset > self.tail.offset => {
                self.tail = safe;
                true
            }
            Some(_) | None => false,
        }
    }

    /// The oldest batch, if it is synced and so may be evicted.
    pub(crate) fn oldest_safe(&self) -> Option<&Entry> {
        self.ring
            .first()
            .filter(|oldest| oldest.end.offset <= self.tail.offset)
    }

    /// Evicts the oldest batch.
    pub(crate) fn let_go_oldest(&mut self) {
        if let Some(oldest) = self.ring.pop_first() {
            self.let_go = Some(oldest.batch.stamp());
        }
    }

    /// Removes the batches that end behind `offset`, which is not below the tail.
    pub(crate) fn cut_behind(&mut self, offset: Offset) {
        self.ring.cut_behind(offset);
        self.end = self.ring.last().map_or(self.tail, |entry| entry.end);
    }
}
