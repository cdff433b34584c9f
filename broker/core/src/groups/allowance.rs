//! Keeps a shard's groups within their allowance: the bytes that control batches may take in the log beside the records.
//!
//! Each record is acknowledged once, but may fail again and again. So only failures and short delays are paced. Once half of the
//! allowance is used, they may take another quarter in the time for which the log keeps a batch. The last quarter is left to acks,
//! long delays and members.

use core::ops::Range;
use core::time::Duration;

use felix_wire::{HEADER_LEN, Offset};

use super::Groups;
use super::clocks::Clocks;
use super::group::Group;
use crate::control::bytes_in_log;

/// An entry that is written anyway includes the failed runs if they are at most this many. They then take about as many bytes as the
/// overhead of its batch.
const FEW_RUNS: usize = 32;
/// An upper limit of the bytes of a control batch apart from the state in its one entry.
const ENTRY_OVERHEAD: usize = HEADER_LEN + 128;

/// A longer delay is stored like an ack. The backoff of failures is never longer.
const MAX_PACED_DELAY: Duration = Duration::from_secs(60);

/// What a shard's log allows its groups.
#[derive(Clone, Copy, Debug)]
pub struct GroupLogLimits {
    /// The bytes that control batches may take.
    pub allowance: u64,
    /// How long the log keeps a batch at most.
    pub retention_age: Duration,
    /// Where the log begins.
    pub first_offset: Offset,
}

/// When a group's failures, losses and delays are stored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pacing {
    /// When the group's next *turn* begins, at which it may store them. `None` while it stores them at once.
    next_turn: Option<Duration>,
    /// Whether the group has its turn, so that the next entry has all of them.
    has_turn: bool,
    /// Whether some of them wait for the next turn.
    has_deferred: bool,
}

impl Group {
    /// Records have failed. If that is deferred, their member is told that it is stored: a crash then only makes them come earlier,
    /// with fewer failures.
    pub(crate) const fn store_failures(&mut self) {
        if self.is_paced() {
            self.storage.pacing.has_deferred = true;
        } else {
            self.storage.is_due = true;
        }
    }

    /// The records in `range` wait for `delay`, because they were postponed or have failed.
    pub(crate) fn store_delay(&mut self, range: Range<Offset>, delay: Duration) {
        if self.defers(delay) {
            self.store_failures();
        } else {
            self.runs.changes.require(range);
            self.storage.is_due = true;
        }
    }

    /// Whether a delay of this length waits for the group's turn to be stored.
    pub(crate) fn defers(&self, delay: Duration) -> bool {
        self.is_paced() && delay <= MAX_PACED_DELAY
    }

    const fn is_paced(&self) -> bool {
        self.storage.pacing.next_turn.is_some() && !self.storage.pacing.has_turn
    }

    /// Whether the next entry has all failures.
    pub(crate) fn writes_failures(&self) -> bool {
        let failed = self.runs.changes.failed.iter();
        let mut runs = failed.flat_map(|range| self.runs.within(range));
        !self.is_paced() || runs.nth(FEW_RUNS).is_none()
    }

    /// Called after an entry was written. The failures that are still listed as changes were not in it, and wait for the next turn.
    pub(crate) fn end_turn(&mut self) {
        self.storage.pacing.has_turn = false;
        self.storage.pacing.has_deferred = !self.runs.changes.failed.is_empty();
    }

    /// Makes the deferred failures due. Returns false if there are none.
    pub(crate) fn begin_turn(&mut self) -> bool {
        let had_deferred = core::mem::take(&mut self.storage.pacing.has_deferred);
        self.storage.pacing.has_turn |= had_deferred;
        self.storage.is_due |= had_deferred;
        had_deferred
    }
}

impl Groups {
    /// Whether the groups are near their allowance, and store failures less often.
    pub fn defers_failures(&self) -> bool {
        let mut groups = self.groups.values();
        groups.any(|group| group.storage.pacing.next_turn.is_some())
    }

    /// Gives their turn to the groups whose time has come. The control batches in the log take `used` bytes.
    pub(crate) fn pace(&mut self, limits: &GroupLogLimits, used: u64) {
        let Clocks { monotonic: now, wall } = self.clocks;
        let share = limits.allowance / 4 / self.groups.len().max(1) as u64;
        for group in self.groups.values_mut() {
            if used < limits.allowance / 2 {
                group.begin_turn();
                group.storage.pacing.next_turn = None;
            } else if *group.storage.pacing.next_turn.get_or_insert(now) <= now && group.begin_turn() {
                let entry = group.entry(self.clocks, wall);
                let bytes = bytes_in_log(ENTRY_OVERHEAD + entry.len());
                let pause = limits.retention_age.as_millis() * u128::from(bytes) / u128::from(share.max(1));
                let pause = Duration::from_millis(u64::try_from(pause).unwrap_or(u64::MAX));
                group.storage.pacing.next_turn = Some(now.saturating_add(pause));
            }
        }
    }

    /// See [`Shard::flush_failures`](crate::Shard::flush_failures).
    pub(crate) fn flush_failures(&mut self) {
        for group in self.groups.values_mut() {
            group.begin_turn();
        }
    }

    /// Whether control batches must not displace the log below `offset`, even beyond the allowance, because a group has not
    /// acknowledged all of it.
    pub(crate) fn protects_below(&self, offset: Offset) -> bool {
        self.lowest_position().is_some_and(|lowest| lowest < offset)
    }
}
