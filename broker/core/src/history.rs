//! The history of a shard, as far as memory has it.
//!
//! ```text
//!            earliest            tail (safe)            end
//!               |  readable         |  not safe yet      |
//!   let go  ----+-------------------+--------------------+----> next batch
//! ```
//! Batches between tail and end are in the ring, unreadable, and not let go.

use felix_wire::{Batch, Nanos, Offset, Stamp, Term};

use crate::ring::{Entries, Entry, Mark};

/// The latest batches of a shard, and how far readers see them.
#[derive(Debug)]
pub(crate) struct History {
    ring: Entries,
    tail: Mark,
    end: Mark,
    /// The stamp of the last batch that the ring does not have any more, if there was one.
    let_go: Option<Stamp>,
    /// The term that the first batch names as the one before its own.
    first_term: Term,
}

impl History {
    /// An empty one that begins at `offset`, behind a batch of this term.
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

    /// The batches that the ring has, safe or not.
    pub(crate) const fn ring(&self) -> &Entries {
        &self.ring
    }

    /// What readers see ends here.
    pub(crate) const fn tail(&self) -> Mark {
        self.tail
    }

    /// The last batch ends here.
    pub(crate) const fn end(&self) -> Mark {
        self.end
    }

    /// Where the first batch begins that readers can still be given.
    pub(crate) fn earliest(&self) -> Mark {
        self.ring
            .first()
            .map_or(self.tail, |entry| entry.start)
            .min_offset(self.tail)
    }

    /// When the last batch was stored that the ring does not have any more.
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

    /// Bytes that cannot be let go yet.
    pub(crate) const fn unsafe_bytes(&self) -> u64 {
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

    /// The log is safe up to `offset`. Says whether readers see more now.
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

    /// The oldest batch, if it is safe and so may be let go.
    pub(crate) fn oldest_safe(&self) -> Option<&Entry> {
        self.ring
            .first()
            .filter(|oldest| oldest.end.offset <= self.tail.offset)
    }

    /// Lets the oldest batch go.
    pub(crate) fn let_go_oldest(&mut self) {
        if let Some(oldest) = self.ring.pop_first() {
            self.let_go = Some(oldest.batch.stamp());
        }
    }

    /// Forgets what ends behind `offset`, which is not below the tail.
    pub(crate) fn cut_behind(&mut self, offset: Offset) {
        self.ring.cut_behind(offset);
        self.end = self.ring.last().map_or(self.tail, |entry| entry.end);
    }
}
