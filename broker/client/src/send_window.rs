//! [`SendWindow`]: how many unacknowledged bytes a publisher holds in all its shards. The shards share a link, and a record's delivery
//! timeout runs while it waits for that. So the window is what was acknowledged in a quarter of the timeout, and senders wait instead of records.
//!
//! All of it is pure. Like the outbox, it counts bytes before compression.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

/// Acks are counted for the delivery timeout divided by this. So the link may become almost this many times slower at once.
const PERIODS: u32 = 4;
/// The rate that is assumed before the first ack, in bytes a second. From there, the window doubles in each round trip.
const INITIAL_RATE: f64 = 16384.0;
const MIN_INITIAL_BYTES: usize = 64 << 10;
/// A shard holds at most this many times what it leaves free. So shards that get no acks never take the whole window.
const HELD_PER_FREE: usize = 4;
/// A shard that was refused waits for a further part of the window. Otherwise each ack would let in a few records, and batches would shrink.
const REOPENING_PART: usize = 8;
/// A shard is granted this part of the window in advance, so that it need not ask for each record.
const ADVANCE_PART: usize = 1024;

#[derive(Debug)]
pub(crate) struct SendWindow {
    period: Duration,
    initial: usize,
    /// What earlier periods have shown.
    proven: usize,
    /// A period begins with an ack, so an idle publisher keeps its window.
    current: Option<Period>,
    /// The sum of [`Claim::counted`].
    used: usize,
    /// The sum of [`Claim::held`].
    held: usize,
}

#[derive(Clone, Copy, Debug)]
struct Period {
    begun: Instant,
    acknowledged: usize,
    /// Whether a batch has waited for longer than a period.
    was_late: bool,
}

/// One shard's part of the window.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    /// The bytes that the shard held when it last asked, or got an ack.
    held: usize,
    /// The bytes that the shard may hold without asking again.
    granted: usize,
    /// How many of them count. One large record in a shard without acks must not close the window.
    counted: usize,
    was_refused: bool,
}

impl Claim {
    pub(crate) const fn covers(&self, bytes: usize) -> bool {
        bytes <= self.granted
    }
}

impl SendWindow {
    pub(crate) fn new(delivery_timeout: Duration) -> Self {
        let period = delivery_timeout / PERIODS;
        Self {
            period,
            initial: MIN_INITIAL_BYTES.max((period.as_secs_f64() * INITIAL_RATE) as usize),
            proven: 0,
            current: None,
            used: 0,
            held: 0,
        }
    }

    fn size(&self) -> usize {
        let current = self.current.map_or(0, |period| period.acknowledged);
        self.initial.saturating_add(self.proven.max(current))
    }

    /// Whether a shard that holds nothing may take a record, of any size.
    pub(crate) fn is_open(&self) -> bool {
        self.used < self.size()
    }

    /// The bytes that the other shards hold at least. Their advances do not count, because a few of those would look like a busy link.
    pub(crate) const fn held_beside(&self, claim: &Claim) -> usize {
        self.held - claim.held
    }

    /// Grants `more` bytes to a shard that has `held` bytes, if there is room.
    pub(crate) fn try_claim(&mut self, claim: &mut Claim, held: usize, more: usize) -> bool {
        self.set(claim, held);
        let size = self.size();
        let mut needed = more + (held + more) / HELD_PER_FREE;
        if claim.was_refused {
            needed += size / REOPENING_PART;
        }
        let has_room = self.used + needed <= size || (held == 0 && self.is_open());
        claim.was_refused = !has_room;
        if has_room {
            self.set(claim, held + more);
            self.grant(claim, held + more + size / ADVANCE_PART);
        }
        has_room
    }

    /// Records what a shard holds now.
    pub(crate) fn set(&mut self, claim: &mut Claim, held: usize) {
        self.held = self.held - claim.held + held;
        claim.held = held;
        self.grant(claim, held);
    }

    fn grant(&mut self, claim: &mut Claim, bytes: usize) {
        let counted = bytes.min(self.size() / (HELD_PER_FREE + 1) * HELD_PER_FREE);
        self.used = self.used - claim.counted + counted;
        claim.counted = counted;
        claim.granted = bytes;
    }

    /// Records an ack for `bytes`, the oldest of which were accepted at `since`.
    pub(crate) fn acknowledge(&mut self, bytes: usize, since: Instant, now: Instant) {
        if let Some(ended) = self.current.take_if(|period| now - period.begun >= self.period) {
            // If the acks were prompt, what is still held may belong to shards that get none. The others need room beside it.
            let kept = if ended.was_late {
                0
            } else {
                self.proven.min(self.used + self.used / HELD_PER_FREE)
            };
            self.proven = ended.acknowledged.max(kept);
        }
        let current = self.current.get_or_insert(Period {
            begun: now,
            acknowledged: 0,
            was_late: false,
        });
        current.acknowledged = current.acknowledged.saturating_add(bytes);
        current.was_late |= now - since > self.period;
    }
}
