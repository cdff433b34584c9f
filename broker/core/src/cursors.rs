//! All cursors of a shard: which of them block publishers, which still need batches of the ring, and what they have dropped.
//!
//! Neither storing nor reading a batch may cost a visit to every cursor. So two results are cached:
//!
//! - `relied_from`: no cursor needs a batch that ends at or before this position. Cursors only move forward, so the value can only
//!   be too low, never too high. It is computed again when the ring evicts a batch behind it.
//! - `blocking`: the number of cursors that block publishers if the log ends at `counted_at`. They are counted again when the log
//!   has grown beyond that position, or when the last of them has caught up.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Ordering;

use felix_wire::{Gap, GapReason, Lost, SlowPolicy};

use crate::cursor::{Cursor, CursorId, Delivery};
use crate::history::History;
use crate::limits::MAX_BATCHES_PER_POLL;
use crate::pins::PinnedBytes;
use crate::ring::{Entry, Position};

#[derive(Debug)]
pub(crate) struct Cursors {
    attached: BTreeMap<CursorId, Cursor>,
    next_id: u64,
    /// A byte position, like `counted_at`.
    relied_from: u64,
    blocking: usize,
    counted_at: u64,
    /// The bytes that all cursors together have pinned.
    pinned: PinnedBytes,
    /// Dropped records whose gap was delivered, or whose subscription has ended.
    reported: Dropped,
}

/// Records dropped under each policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Under [`SlowPolicy::DropNew`].
    pub drop_new: u64,
    /// Under [`SlowPolicy::DropOld`].
    pub drop_old: u64,
}

impl Dropped {
    fn add(&mut self, policy: SlowPolicy, records: u64) {
        match policy {
            SlowPolicy::Block => assert_eq!(records, 0, "a blocking subscription loses nothing"),
            SlowPolicy::DropNew => self.drop_new += records,
            SlowPolicy::DropOld => self.drop_old += records,
        }
    }
}

/// The records of a gap that count as [`Dropped`].
pub const fn dropped_in(gap: Gap) -> u64 {
    if let (GapReason::DropNew | GapReason::DropOld, Lost::Exactly(records)) = (gap.reason, gap.lost) {
        records
    } else {
        0
    }
}

impl Cursors {
    pub(crate) fn new() -> Self {
        Self {
            attached: BTreeMap::new(),
            next_id: 0,
            relied_from: u64::MAX,
            blocking: 0,
            counted_at: 0,
            pinned: PinnedBytes::default(),
            reported: Dropped::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.attached.len()
    }

    pub(crate) fn attach(&mut self, cursor: Cursor, history: &History) -> CursorId {
        let id = CursorId(self.next_id);
        self.next_id += 1;
        self.insert(id, cursor, history);
        id
    }

    /// Adds a cursor under its id, also one that [`Self::take`] has returned.
    pub(crate) fn insert(&mut self, id: CursorId, cursor: Cursor, history: &History) {
        self.relied_from = self.relied_from.min(cursor.relies_from(history));
        self.blocking += usize::from(cursor.blocks_at(self.counted_at));
        self.attached.insert(id, cursor);
    }

    /// Takes a cursor out, and also returns whether it was the last one known to block publishers.
    pub(crate) fn take(&mut self, id: CursorId) -> Option<(Cursor, bool)> {
        let cursor = self.attached.remove(&id)?;
        let has_unblocked = cursor.blocks_at(self.counted_at) && self.unblock_one();
        Some((cursor, has_unblocked))
    }

    /// Removes a cursor. Returns whether it was the last one known to block publishers. Records that it had dropped stay counted,
    /// also if their gap was never delivered.
    pub(crate) fn detach(&mut self, id: CursorId, history: &History) -> bool {
        let Some((cursor, has_unblocked)) = self.take(id) else {
            return false;
        };
        if let Some(loss) = cursor.pending_loss(history) {
            self.reported.add(cursor.policy, loss.records());
        }
        has_unblocked
    }

    fn unblock_one(&mut self) -> bool {
        self.blocking -= 1;
        self.blocking == 0
    }

    /// Appends the cursor's next deliveries to `out`: at most `credit` plain bytes of batches, but at least one batch if there is
    /// any credit. Returns whether this cursor was the last one known to block publishers, and no longer does.
    pub(crate) fn poll(
        &mut self,
        id: CursorId,
        credit: u64,
        history: &History,
        out: &mut Vec<Delivery>,
    ) -> bool {
        let Some(cursor) = self.attached.get_mut(&id) else {
            return false;
        };
        let blocked = cursor.blocks_at(self.counted_at);
        let mut left = credit;
        for _ in 0..MAX_BATCHES_PER_POLL {
            let max_bytes = if left == credit { u64::MAX } else { left };
            if left == 0 {
                break;
            }
            let Some((delivery, lost)) = cursor.advance(history, max_bytes) else {
                break;
            };
            self.reported.add(cursor.policy, lost);
            match &delivery {
                Delivery::Batch { batch, .. } => left = left.saturating_sub(batch.plain_len() as u64),
                // After a gap, the cursor needs batches of the ring again.
                Delivery::Gap(_) => self.relied_from = self.relied_from.min(cursor.relies_from(history)),
            }
            out.push(delivery);
        }
        blocked && !cursor.blocks_at(self.counted_at) && self.unblock_one()
    }

    /// Whether the cursor has anything left to deliver.
    pub(crate) fn has_more(&self, id: CursorId, history: &History) -> bool {
        self.attached
            .get(&id)
            .is_some_and(|cursor| cursor.has_more(history))
    }

    /// Whether any subscription blocks publishers when the shard's log ends at `end`.
    pub(crate) fn find_blocking(&mut self, end: Position) -> bool {
        let known = match end.bytes.cmp(&self.counted_at) {
            Ordering::Less => self.blocking == 0,
            Ordering::Equal => true,
            Ordering::Greater => self.blocking > 0,
        };
        if !known {
            self.count_blocking(end);
        }
        self.blocking > 0
    }

    /// Counts the cursors that block publishers when the log ends at `end`. If there are none, the count stays valid until the log
    /// reaches the position at which the first cursor will block.
    fn count_blocking(&mut self, end: Position) {
        let cursors = self.attached.values();
        let blocking = cursors.filter(|cursor| cursor.policy == SlowPolicy::Block);
        let mut first = u64::MAX;
        self.blocking = 0;
        for allowed_until in blocking.map(Cursor::allowed_until) {
            first = first.min(allowed_until);
            self.blocking += usize::from(allowed_until <= end.bytes);
        }
        self.counted_at = end.bytes.max(first - 1);
    }

    /// The ring is about to evict its oldest batch. Cursors that still have to deliver it pin it.
    pub(crate) fn before_eviction(&mut self, entry: &Entry, history: &History) {
        if entry.end.bytes <= self.relied_from {
            return;
        }
        let mut relied_from = u64::MAX;
        let mut shared = None;
        for cursor in self.attached.values_mut() {
            let pin = || shared.get_or_insert_with(|| self.pinned.pin(entry)).clone();
            cursor.pin_if_needed(entry, pin, history);
            relied_from = relied_from.min(cursor.relies_from(history));
        }
        self.relied_from = relied_from;
    }

    pub(crate) fn pending_gap(&self, id: CursorId, history: &History) -> Option<Gap> {
        self.attached.get(&id)?.pending_gap(history)
    }

    /// Records dropped so far, including those whose gap has not been delivered yet.
    pub(crate) fn dropped(&self, history: &History) -> Dropped {
        let mut dropped = self.reported;
        for cursor in self.attached.values() {
            if let Some(loss) = cursor.pending_loss(history) {
                dropped.add(cursor.policy, loss.records());
            }
        }
        dropped
    }

    /// The bytes that all cursors together have pinned.
    pub(crate) const fn pinned(&self) -> &PinnedBytes {
        &self.pinned
    }

    /// Whether this cursor has the policy `block`, and lags by at least half of its window when the log ends at `end`.
    pub(crate) fn is_half_full(&self, id: CursorId, end: Position) -> bool {
        self.blocking(id)
            .is_some_and(|cursor| end.bytes >= cursor.half_allowed())
    }

    /// Whether this cursor has the policy `block`, and has pinned batches.
    pub(crate) fn pins_for_publishers(&self, id: CursorId) -> bool {
        self.blocking(id).is_some_and(|cursor| cursor.pinned_bytes() > 0)
    }

    fn blocking(&self, id: CursorId) -> Option<&Cursor> {
        let cursor = self.attached.get(&id)?;
        (cursor.policy == SlowPolicy::Block).then_some(cursor)
    }

    /// Makes cursors unpin `bytes`. The amount that each may keep is halved until that much is free or nothing more can be
    /// unpinned, so the cursors that pin most lose records first. Only those that `may_shrink` lose any.
    pub(crate) fn release_memory(
        &mut self,
        bytes: u64,
        history: &History,
        may_shrink: fn(&Cursor, &History) -> bool,
    ) {
        let target = self.pinned.get().saturating_sub(bytes);
        for cursor in self.attached.values_mut() {
            cursor.trim(history);
        }
        let blocking = self.attached.values();
        let blocking = blocking.filter(|cursor| cursor.policy == SlowPolicy::Block);
        // A cursor with the policy `block` pins every batch from this position on. If others unpinned these, no memory would be
        // freed.
        let held_anyway = blocking.filter_map(Cursor::pinned_from).min();
        let pinned = self.attached.values().map(Cursor::pinned_bytes);
        let mut keep = pinned.max().unwrap_or(0);
        while self.pinned.get() > target && keep > 0 {
            keep /= 2;
            for cursor in self.attached.values_mut() {
                let worthless = held_anyway.map_or(0, |held| cursor.shared_bytes(held));
                if may_shrink(cursor, history) {
                    cursor.shrink(keep.max(worthless), history);
                }
            }
        }
    }
}
