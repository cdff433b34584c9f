//! The read position of one subscription to a memory stream, and what its slow-subscriber policy drops when it lags.
//!
//! A cursor is only a position; the ring holds the batches. Storing a batch does not touch any cursor. What a cursor has lost
//! follows from its position and the tail, and is computed on demand: for the reader, for a scrape of the metrics, or before the
//! ring evicts a batch. An evicted batch that lies within the cursor's window is *pinned*: the cursor keeps a reference to it.
//!
//! **Lag.** A cursor may lag by its window. One that started in the past may also lag by the backlog that it has not caught up on
//! yet. So a subscription that starts at the earliest record does not count as slow for that reason.

use felix_wire::{Batch, Gap, GapReason, Lost, Offset, SlowPolicy};

use crate::attach::{Attach, not_kept};
use crate::history::History;
use crate::pins::{Pin, PinnedBytes, Pins};
use crate::ring::{Entry, Position};

/// Identifies a cursor of one shard. An id is never reused after the cursor is detached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CursorId(pub(crate) u64);

/// The next item for a subscriber: records or a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The records of a batch from `from` on; `from` lies inside the batch when the subscription began there.
    Batch {
        /// The first offset to deliver.
        from: Offset,
        /// The offset after the delivery.
        to: Offset,
        /// The whole batch, as it is stored. A control batch stands for offsets without a record, whatever its own offsets are.
        batch: Batch,
    },
    /// Records that the subscriber will not get.
    Gap(Gap),
}

impl Delivery {
    /// The records of a batch from `offset` on. A loss batch, which stands for lost records, becomes a gap.
    pub fn from_offset(offset: Offset, batch: Batch) -> Self {
        if batch.is_loss() {
            return Self::Gap(Gap {
                from: offset.max(batch.base_offset()),
                to: Some(batch.next_offset()),
                reason: GapReason::Damaged,
                lost: Lost::Unknown,
            });
        }
        Self::Batch {
            from: offset.max(batch.base_offset()),
            to: batch.next_offset(),
            batch,
        }
    }

    /// The offset after it; `None` for the gap that ends a former incarnation.
    pub const fn end(&self) -> Option<Offset> {
        match self {
            Self::Batch { to, .. } => Some(*to),
            Self::Gap(gap) => gap.to,
        }
    }
}

/// A range of records that will not be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    pub(crate) from: Position,
    pub(crate) to: Position,
}

impl Loss {
    pub(crate) const fn records(&self) -> u64 {
        self.to.records - self.from.records
    }
}

/// The read position of one subscription.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) policy: SlowPolicy,
    window: u64,
    /// The next record to deliver. If it lies inside a batch, `bytes` is that batch's start.
    next: Position,
    /// The part of its initial distance to the tail, in bytes, that the cursor has not caught up on yet.
    initial_backlog: u64,
    /// Batches from `next` on that the ring has evicted and the window still covers.
    pinned: Pins,
    /// `drop_old` only: the reduced window after memory was short, valid until the next gap is delivered. With 0 nothing is pinned.
    shrunk_to: Option<u64>,
    /// `drop_new` only: the window became full at this position. Later records are dropped until all earlier ones are delivered.
    full_at: Option<Position>,
    /// A gap at the start of the subscription that has not been delivered yet.
    opening_gap: Option<Gap>,
}

impl Cursor {
    pub(crate) fn new(
        attach: &Attach,
        next: Position,
        history: &History,
        opening_gap: Option<Gap>,
        sum: &PinnedBytes,
    ) -> Self {
        Self {
            policy: attach.policy,
            window: attach.window,
            next,
            initial_backlog: history.tail().bytes - next.bytes,
            pinned: Pins::new(sum.clone()),
            shrunk_to: None,
            full_at: None,
            opening_gap,
        }
    }

    /// Moves a cursor that had caught up to a later batch, without a gap.
    pub(crate) const fn skip_to(&mut self, next: Position) {
        self.next = next;
    }

    /// The byte position of the tail beyond which this cursor lags too much.
    pub(crate) fn allowed_until(&self) -> u64 {
        self.next.bytes + self.window_now() + self.initial_backlog
    }

    /// Whether publishers have to wait for this cursor when the log ends at the byte position `end`.
    pub(crate) fn blocks_at(&self, end: u64) -> bool {
        self.policy == SlowPolicy::Block && self.allowed_until() <= end
    }

    /// The byte position of the tail at which this cursor has used half of its allowed lag.
    pub(crate) fn half_allowed(&self) -> u64 {
        self.next.bytes + (self.window + self.initial_backlog) / 2
    }

    fn window_now(&self) -> u64 {
        self.shrunk_to.unwrap_or(self.window)
    }

    /// Bytes of the batches that the cursor has pinned.
    pub(crate) fn pinned_bytes(&self) -> u64 {
        self.pinned.entries().bytes()
    }

    /// Whether it pins a batch that is older than the shard's newest one.
    pub(crate) fn pins_backlog(&self, history: &History) -> bool {
        let first = self.pinned.entries().first();
        first.is_some_and(|entry| entry.end.offset < history.tail().offset)
    }

    /// The byte position of the first pinned batch.
    pub(crate) fn pinned_from(&self) -> Option<u64> {
        self.pinned.entries().first().map(|entry| entry.start.bytes)
    }

    /// How many of the pinned bytes would free no memory if they were dropped, because other cursors pin all from `held` on.
    pub(crate) fn shared_bytes(&self, held: u64) -> u64 {
        let entries = self.pinned.entries();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return 0;
        };
        match self.policy {
            // This policy drops its newest batches first.
            SlowPolicy::DropNew if first.start.bytes < held => 0,
            SlowPolicy::DropNew | SlowPolicy::DropOld | SlowPolicy::Block => {
                last.end.bytes.saturating_sub(held.max(first.start.bytes))
            }
        }
    }

    /// Memory is short: reduces the pinned batches to at most `bytes`, and drops records as the policy says. A cursor with the
    /// policy `block` keeps everything.
    pub(crate) fn shrink(&mut self, bytes: u64, history: &History) {
        let held = self.pinned.entries();
        let (Some(first), Some(last)) = (held.first(), held.last()) else {
            return;
        };
        let from = first.start;
        let to = last.end;
        if held.bytes() <= bytes {
            return;
        }
        match self.policy {
            SlowPolicy::Block => {}
            SlowPolicy::DropNew => {
                let kept = held.last_where(|entry| entry.end.bytes <= from.bytes + bytes);
                let end = kept.map_or(self.next, |entry| entry.end);
                self.pinned.truncate_after(end.offset);
                self.full_at = Some(end);
            }
            SlowPolicy::DropOld => {
                let former_backlog = self.initial_backlog;
                let former_window = self.shrunk_to;
                self.initial_backlog = 0;
                self.shrunk_to = Some(history.tail().bytes - (to.bytes - bytes));
                match self.pending_loss(history) {
                    Some(loss) => {
                        self.pinned.remove_before(loss.to.offset);
                        self.shrunk_to = Some(history.tail().bytes - loss.to.bytes);
                    }
                    // Only the delivery of a gap gives the cursor its full window again. No record is lost here, so the window must
                    // not shrink.
                    None => {
                        self.initial_backlog = former_backlog;
                        self.shrunk_to = former_window;
                    }
                }
            }
        }
    }

    /// The records that were dropped and not yet reported as a gap.
    pub(crate) fn pending_loss(&self, history: &History) -> Option<Loss> {
        if let Some(from) = self.full_at {
            return Some(Loss {
                from,
                to: history.tail(),
            });
        }
        if history.tail().bytes <= self.allowed_until() {
            return None;
        }
        let loss = match self.policy {
            SlowPolicy::Block => return None,
            SlowPolicy::DropNew => Loss {
                from: self.oldest_window_end(history),
                to: history.tail(),
            },
            SlowPolicy::DropOld => Loss {
                from: self.next,
                to: self.newest_window_start(history),
            },
        };
        (loss.from.offset < loss.to.offset).then_some(loss)
    }

    /// The gap that reports [`Self::pending_loss`].
    pub(crate) fn pending_gap(&self, history: &History) -> Option<Gap> {
        self.pending_loss(history).map(|loss| self.gap(&loss))
    }

    fn gap(&self, loss: &Loss) -> Gap {
        let reason = match self.policy {
            SlowPolicy::DropOld => GapReason::DropOld,
            SlowPolicy::DropNew | SlowPolicy::Block => GapReason::DropNew,
        };
        Gap {
            from: loss.from.offset,
            to: Some(loss.to.offset),
            reason,
            lost: Lost::Exactly(loss.records()),
        }
    }

    /// `drop_new` only: if the window is full, records where it ends and unpins the later batches.
    fn fix_window_end(&mut self, history: &History) {
        if self.policy == SlowPolicy::DropNew && self.full_at.is_none() {
            self.full_at = self.pending_loss(history).map(|loss| loss.from);
            if let Some(end) = self.full_at {
                self.pinned.truncate_after(end.offset);
            }
        }
    }

    /// Unpins the batches that will not be delivered any more.
    pub(crate) fn trim(&mut self, history: &History) {
        self.fix_window_end(history);
        if self.policy == SlowPolicy::DropOld
            && let Some(loss) = self.pending_loss(history)
        {
            self.pinned.remove_before(loss.to.offset);
        }
    }

    /// Pins a batch that the ring evicts, if this cursor still has to deliver it.
    pub(crate) fn pin_if_needed(&mut self, entry: &Entry, pin: impl FnOnce() -> Pin, history: &History) {
        self.trim(history);
        if self
            .needs_from(history)
            .is_some_and(|from| entry.end.offset > from.offset)
        {
            self.pinned.push(entry.clone(), pin());
        }
    }

    /// The byte position from which on this cursor needs the ring.
    pub(crate) fn relies_from(&self, history: &History) -> u64 {
        self.needs_from(history).map_or(u64::MAX, |from| from.bytes)
    }

    /// The position from which on this cursor needs the ring; `None` if it has pinned all that it delivers before its next gap.
    fn needs_from(&self, history: &History) -> Option<Position> {
        let held = self.pinned.entries().last().map_or(self.next, |entry| entry.end);
        match (self.full_at, self.pending_loss(history)) {
            (Some(end), _) => (held.offset < end.offset).then_some(held),
            (None, Some(loss)) if self.policy == SlowPolicy::DropOld && loss.to.offset > held.offset => {
                Some(loss.to)
            }
            (None, _) => Some(held),
        }
    }

    /// Returns the next delivery and the number of records that it reports as dropped, and moves the cursor past it. A batch of
    /// more than `max_bytes` plain bytes is not returned.
    pub(crate) fn advance(&mut self, history: &History, max_bytes: u64) -> Option<(Delivery, u64)> {
        if let Some(gap) = self.opening_gap.take() {
            // After a former incarnation, the subscription continues at offset 0 of the current one, which may be evicted.
            if gap.to.is_none() && self.next.offset > Offset::ZERO {
                self.opening_gap = Some(not_kept(Offset::ZERO, self.next.offset));
            }
            return Some((Delivery::Gap(gap), 0));
        }
        self.fix_window_end(history);
        if let Some(loss) = self.pending_loss(history)
            && loss.from.offset == self.next.offset
        {
            self.next = loss.to;
            self.full_at = None;
            self.shrunk_to = None;
            self.initial_backlog = 0;
            self.pinned.remove_before(loss.to.offset);
            return Some((Delivery::Gap(self.gap(&loss)), loss.records()));
        }
        let entry = self.next_entry(history)?;
        if entry.end.offset > history.tail().offset || entry.batch.plain_len() as u64 > max_bytes {
            return None;
        }
        let from = self.next.offset;
        let end = entry.end;
        let batch = entry.batch.clone();
        self.next = end;
        self.pinned.remove_before(end.offset);
        self.initial_backlog = self.initial_backlog.min(history.tail().bytes - end.bytes);
        Some((
            Delivery::Batch {
                from,
                to: end.offset,
                batch,
            },
            0,
        ))
    }

    /// Whether anything below the tail has yet to be delivered.
    pub(crate) fn has_more(&self, history: &History) -> bool {
        self.opening_gap.is_some() || self.next.offset < history.tail().offset
    }

    /// The batch that holds the next offset, synced or not.
    fn next_entry<'a>(&'a self, history: &'a History) -> Option<&'a Entry> {
        self.pinned
            .entries()
            .first()
            .or_else(|| history.ring().at(self.next))
    }

    /// The end of the oldest undelivered batches that fit into the window. At least one batch counts as fitting.
    fn oldest_window_end(&self, history: &History) -> Position {
        let limit = self.next.bytes + self.window;
        let held = self.pinned.entries();
        let fits = |entry: &Entry| entry.end.bytes <= limit;
        let first = self.next_entry(history).map_or(self.next, |entry| entry.end);
        let last = history.ring().last_where(fits).or_else(|| held.last_where(fits));
        last.map_or(first, |entry| entry.end).max_offset(first)
    }

    /// The start of the newest synced batches that fit into the window. At least one batch counts as fitting, unless the window was
    /// reduced to 0.
    fn newest_window_start(&self, history: &History) -> Position {
        let window = self.window_now();
        if window == 0 {
            return history.tail();
        }
        let limit = history.tail().bytes.saturating_sub(window);
        let held = self.pinned.entries();
        let fits = |entry: &Entry| entry.start.bytes >= limit;
        let synced = |entry: &Entry| entry.end.offset <= history.tail().offset;
        let newest = history.ring().last_where(synced).or_else(|| held.last());
        let newest = newest.map_or(self.next, |entry| entry.start);
        let first = held
            .first_where(fits)
            .or_else(|| history.ring().first_where(fits));
        first
            .map_or(newest, |entry| entry.start)
            .min_offset(newest)
            .max_offset(self.next)
    }
}
