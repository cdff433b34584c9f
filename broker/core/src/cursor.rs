//! Where one subscription stands, and what its policy for being slow makes of its lag.
//!
//! A cursor is a place; the ring holds the batches. Nothing happens to a cursor when a batch is stored. What it has lost is
//! a function of its place and the tail, worked out when somebody asks: the reader, a scrape of the metrics, or the ring
//! before it lets a batch go, which then passes into the cursor's own hands if it lies within the cursor's window.
//!
//! **Lag.** A cursor may lag by its window, plus, when it began in the past, by the distance that it has not made up yet.
//! So a subscription that starts at the earliest record is not punished for what lay before it.

use felix_wire::{Batch, Gap, GapReason, Lost, Offset, SlowPolicy};

use crate::attach::{Attach, not_kept};
use crate::history::History;
use crate::pins::{Pin, PinnedBytes, Pins};
use crate::ring::{Entry, Mark};

/// Names a cursor of one shard. Never used again after the cursor is detached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CursorId(pub(crate) u64);

/// What a subscription is to be told next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The records of a batch from `from` on; `from` lies inside the batch when the subscription began there.
    Batch {
        /// The first offset that is meant.
        from: Offset,
        /// The offset behind the batch.
        to: Offset,
        /// The batch as it lies in the ring.
        batch: Batch,
    },
    /// Records that it is not given.
    Gap(Gap),
}

impl Delivery {
    /// The records of a batch that lie at `offset` or behind it, or the gap that it stands for.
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
}

/// What lies between two marks and will not be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    pub(crate) from: Mark,
    pub(crate) to: Mark,
}

impl Loss {
    pub(crate) const fn records(&self) -> u64 {
        self.to.records - self.from.records
    }
}

/// One subscription's place.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) policy: SlowPolicy,
    window: u64,
    /// What it has to be given next. Inside a batch, `bytes` is that batch's start.
    next: Mark,
    /// Bytes that it began behind the tail and has not made up yet.
    head_start: u64,
    /// Batches that the ring has let go and the window still covers, from `next` on.
    pinned: Pins,
    /// `drop_old` only: memory was short, and the window is so small until the next gap is told. With 0 it holds nothing.
    shrunk_to: Option<u64>,
    /// `drop_new` only: the window was full here, and what came later is lost until all before is delivered.
    full_at: Option<Mark>,
    /// A gap from before the beginning that is yet to be told.
    opening_gap: Option<Gap>,
}

impl Cursor {
    pub(crate) fn new(
        attach: &Attach,
        next: Mark,
        history: &History,
        opening_gap: Option<Gap>,
        sum: &PinnedBytes,
    ) -> Self {
        Self {
            policy: attach.policy,
            window: attach.window,
            next,
            head_start: history.tail().bytes - next.bytes,
            pinned: Pins::new(sum.clone()),
            shrunk_to: None,
            full_at: None,
            opening_gap,
        }
    }

    /// The bytes behind which this cursor lags too much.
    pub(crate) fn allowed_until(&self) -> u64 {
        self.next.bytes + self.window_now() + self.head_start
    }

    /// Whether publishers have to wait for it when the log ends behind so many bytes.
    pub(crate) fn blocks_at(&self, end: u64) -> bool {
        self.policy == SlowPolicy::Block && self.allowed_until() <= end
    }

    /// The bytes behind which it lags by half of what it may.
    pub(crate) fn half_allowed(&self) -> u64 {
        self.next.bytes + (self.window + self.head_start) / 2
    }

    fn window_now(&self) -> u64 {
        self.shrunk_to.unwrap_or(self.window)
    }

    /// Bytes in the cursor's own hands.
    pub(crate) fn pinned_bytes(&self) -> u64 {
        self.pinned.entries().bytes()
    }

    /// Where that begins, in bytes since the shard began.
    pub(crate) fn pinned_from(&self) -> Option<u64> {
        self.pinned.entries().first().map(|entry| entry.start.bytes)
    }

    /// How much of it would free nothing if it were given up, because others hold all from `held` on.
    pub(crate) fn worthless_bytes(&self, held: u64) -> u64 {
        let entries = self.pinned.entries();
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return 0;
        };
        match self.policy {
            // It gives up its newest first.
            SlowPolicy::DropNew if first.start.bytes < held => 0,
            SlowPolicy::DropNew | SlowPolicy::DropOld | SlowPolicy::Block => {
                last.end.bytes.saturating_sub(held.max(first.start.bytes))
            }
        }
    }

    /// Memory is short: keeps at most `bytes` in its own hands, at the cost of records as under its policy. A cursor that
    /// makes publishers wait keeps all.
    pub(crate) fn shrink(&mut self, bytes: u64, history: &History) {
        let held = self.pinned.entries();
        let (Some(first), Some(last)) = (held.first(), held.last()) else {
            return;
        };
        let (from, to) = (first.start, last.end);
        if held.bytes() <= bytes {
            return;
        }
        match self.policy {
            SlowPolicy::Block => {}
            SlowPolicy::DropNew => {
                let kept = held.last_where(|entry| entry.end.bytes <= from.bytes + bytes);
                let end = kept.map_or(self.next, |entry| entry.end);
                self.pinned.cut_behind(end.offset);
                self.full_at = Some(end);
            }
            SlowPolicy::DropOld => {
                let before = (self.head_start, self.shrunk_to);
                self.head_start = 0;
                self.shrunk_to = Some(history.tail().bytes - (to.bytes - bytes));
                match self.open_loss(history) {
                    Some(loss) => {
                        self.pinned.cut_before(loss.to.offset);
                        self.shrunk_to = Some(history.tail().bytes - loss.to.bytes);
                    }
                    // Only a gap would put the window right again.
                    None => (self.head_start, self.shrunk_to) = before,
                }
            }
        }
    }

    /// What has been lost and not been told yet.
    pub(crate) fn open_loss(&self, history: &History) -> Option<Loss> {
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

    /// What the reader is told of [`Self::open_loss`].
    pub(crate) fn open_gap(&self, history: &History) -> Option<Gap> {
        self.open_loss(history).map(|loss| self.gap(&loss))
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

    /// Settles what a policy decides now: where a full window ends.
    fn settle(&mut self, history: &History) {
        if self.policy == SlowPolicy::DropNew && self.full_at.is_none() {
            self.full_at = self.open_loss(history).map(|loss| loss.from);
            if let Some(end) = self.full_at {
                self.pinned.cut_behind(end.offset);
            }
        }
    }

    /// Lets go what it will not deliver any more.
    pub(crate) fn trim(&mut self, history: &History) {
        self.settle(history);
        if self.policy == SlowPolicy::DropOld
            && let Some(loss) = self.open_loss(history)
        {
            self.pinned.cut_before(loss.to.offset);
        }
    }

    /// Takes a batch that the ring lets go, if it is still to be delivered.
    pub(crate) fn keep(&mut self, entry: &Entry, pin: impl FnOnce() -> Pin, history: &History) {
        self.trim(history);
        if self
            .needs_from(history)
            .is_some_and(|from| entry.end.offset > from.offset)
        {
            self.pinned.push(entry.clone(), pin());
        }
    }

    /// The bytes from which on this cursor relies on the ring.
    pub(crate) fn relies_from(&self, history: &History) -> u64 {
        self.needs_from(history).map_or(u64::MAX, |from| from.bytes)
    }

    /// From where on this cursor relies on the ring; `None` when it has all that it will be given before its next gap.
    fn needs_from(&self, history: &History) -> Option<Mark> {
        let held = self.pinned.entries().last().map_or(self.next, |entry| entry.end);
        match (self.full_at, self.open_loss(history)) {
            (Some(end), _) => (held.offset < end.offset).then_some(held),
            (None, Some(loss)) if self.policy == SlowPolicy::DropOld && loss.to.offset > held.offset => {
                Some(loss.to)
            }
            (None, _) => Some(held),
        }
    }

    /// The next thing to tell, and the records that were lost with it. Moves the cursor behind it. A batch of more than
    /// `room` bytes is not handed out.
    pub(crate) fn advance(&mut self, history: &History, room: u64) -> Option<(Delivery, u64)> {
        if let Some(gap) = self.opening_gap.take() {
            // Behind a former life comes the present one from its first record on, kept or not.
            if gap.to.is_none() && self.next.offset > Offset::ZERO {
                self.opening_gap = Some(not_kept(Offset::ZERO, self.next.offset));
            }
            return Some((Delivery::Gap(gap), 0));
        }
        self.settle(history);
        if let Some(loss) = self.open_loss(history)
            && loss.from.offset == self.next.offset
        {
            self.next = loss.to;
            self.full_at = None;
            self.shrunk_to = None;
            self.head_start = 0;
            self.pinned.cut_before(loss.to.offset);
            return Some((Delivery::Gap(self.gap(&loss)), loss.records()));
        }
        let entry = self.next_entry(history)?;
        if entry.end.offset > history.tail().offset || entry.batch.len() as u64 > room {
            return None;
        }
        let (from, end, batch) = (self.next.offset, entry.end, entry.batch.clone());
        self.next = end;
        self.pinned.cut_before(end.offset);
        self.head_start = self.head_start.min(history.tail().bytes - end.bytes);
        Some((
            Delivery::Batch {
                from,
                to: end.offset,
                batch,
            },
            0,
        ))
    }

    /// Whether anything up to the tail is yet to be told.
    pub(crate) fn has_more(&self, history: &History) -> bool {
        self.opening_gap.is_some() || self.next.offset < history.tail().offset
    }

    /// The batch that holds the next offset, safe or not.
    fn next_entry<'a>(&'a self, history: &'a History) -> Option<&'a Entry> {
        self.pinned
            .entries()
            .first()
            .or_else(|| history.ring().at(self.next))
    }

    /// Where the oldest undelivered batches that fit the window end; behind one batch at least.
    fn oldest_window_end(&self, history: &History) -> Mark {
        let limit = self.next.bytes + self.window;
        let held = self.pinned.entries();
        let fits = |entry: &Entry| entry.end.bytes <= limit;
        let first = self.next_entry(history).map_or(self.next, |entry| entry.end);
        let last = history.ring().last_where(fits).or_else(|| held.last_where(fits));
        last.map_or(first, |entry| entry.end).max_offset(first)
    }

    /// Where the newest safe batches that fit the window begin; before one batch at least, unless all had to be given up.
    fn newest_window_start(&self, history: &History) -> Mark {
        let window = self.window_now();
        if window == 0 {
            return history.tail();
        }
        let limit = history.tail().bytes.saturating_sub(window);
        let held = self.pinned.entries();
        let fits = |entry: &Entry| entry.start.bytes >= limit;
        let safe = |entry: &Entry| entry.end.offset <= history.tail().offset;
        let newest = history.ring().last_where(safe).or_else(|| held.last());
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
