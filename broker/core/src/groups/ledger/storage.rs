//! Where the log has a group, and when the next entry is due.
//!
//! Most changes make the group due at once. While it is near its [allowance](crate::groups::allowance), its failures, losses and short
//! delays wait for its *turn*.

use core::{mem, ops::Range, time::Duration};

use felix_wire::Offset;

use super::{changes::Changes, runs::Runs};

/// An entry that is written anyway includes the failed runs if they are at most this many. They then take about as many bytes as the
/// overhead of its batch.
const FEW_RUNS: usize = 32;
/// A longer delay is stored like an ack. The backoff of failures is never longer.
const MAX_PACED_DELAY: Duration = Duration::from_secs(60);

/// When a group's failures, losses and delays are stored.
#[derive(Clone, Copy, Debug, Default)]
struct Pacing {
    /// When the group's next turn begins. `None` while it stores them at once.
    next_turn: Option<Duration>,
    /// Whether the group has its turn, so that the next entry has all of them.
    has_turn: bool,
    /// Whether some of them wait for the next turn.
    has_deferred: bool,
}

/// The reasons why the log may have a later ack without an earlier one.
#[derive(Clone, Copy, Debug, Default)]
struct AckUncertainty {
    /// Entries of the log are missing.
    may_lack_acks: bool,
    /// See [`GroupAccess::expect_older_leaders`](crate::GroupAccess::expect_older_leaders).
    follows_older_leader: bool,
    /// The log has a hole after the group's entry, as after each restore. That state is only old, unless later acks are added to it.
    precedes_hole: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Storage {
    has_log: bool,
    /// The next control batch has to contain the group.
    is_due: bool,
    pacing: Pacing,
    uncertainty: AckUncertainty,
    /// The wall time of the last entry that recovery has applied.
    time: Duration,
    /// The offset after the last control batch that contains the group; 0 if there is none.
    written_to: Offset,
    /// Like `written_to`, but a summary has it only together with a schedule.
    last_entry_to: Offset,
    /// The same for its last whole entry, which retention has to keep.
    whole_to: Offset,
    /// The same for the whole entry that recovery would use while that one is not synced.
    fallback: Offset,
    /// This leader has written the whole state, and has tracked the changes since. So no delta builds on another leader's entry, which
    /// may have format 1.
    has_base: bool,
    /// How often acks were taken back.
    resets: u64,
}

impl Storage {
    pub(super) fn new(has_log: bool) -> Self {
        Self {
            has_log,
            ..Self::default()
        }
    }

    pub(super) const fn has_log(&self) -> bool {
        self.has_log
    }

    /// Whether the next control batch has to contain the group.
    pub(crate) const fn is_due(&self) -> bool {
        self.is_due && self.has_log
    }

    /// Whether no crash can undo any change.
    pub(crate) fn is_stored(&self, tail: Offset) -> bool {
        !self.has_log || (!self.is_due && self.written_to <= tail)
    }

    /// Whether the next entry may be a delta.
    pub(crate) const fn has_base(&self) -> bool {
        self.has_base
    }

    pub(crate) const fn resets(&self) -> u64 {
        self.resets
    }

    pub(crate) const fn time(&self) -> Duration {
        self.time
    }

    pub(crate) const fn written_to(&self) -> Offset {
        self.written_to
    }

    pub(super) const fn last_entry_to(&self) -> Offset {
        self.last_entry_to
    }

    /// The end of the whole entry that recovery would use.
    pub(crate) fn relies_on(&self, tail: Offset) -> Offset {
        if self.whole_to <= tail {
            self.whole_to
        } else {
            self.fallback
        }
    }

    pub(crate) const fn mark_due(&mut self) {
        self.is_due = true;
    }

    pub(crate) const fn write_whole(&mut self) {
        self.is_due = true;
        self.has_base = false;
    }

    /// Acknowledged offsets have become unacknowledged, so the former entries no longer count.
    pub(super) const fn count_reset(&mut self) {
        self.resets = self.resets.wrapping_add(1);
        self.write_whole();
    }

    /// Retention wants to remove the log below `offset`.
    pub(crate) fn prepare_removal_below(&mut self, offset: Offset) {
        if self.whole_to <= offset {
            self.write_whole();
        }
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        if self.written_to > end {
            self.write_whole();
            self.written_to = end;
            self.whole_to = self.relies_on(end);
        }
    }

    /// A control batch that ends at `end` has an entry of the group.
    pub(crate) fn mark_written(&mut self, is_whole: bool, end: Offset, tail: Offset) {
        if is_whole {
            self.fallback = self.relies_on(tail);
            self.whole_to = end;
        }
        self.is_due = false;
        self.written_to = end;
        self.last_entry_to = end;
    }

    /// The changes count from the entry that was just written. The failures that it has left out wait for the next turn.
    pub(super) const fn begin_changes(&mut self, has_deferred: bool) {
        self.has_base = true;
        self.pacing.has_turn = false;
        self.pacing.has_deferred = has_deferred;
    }

    /// Recovery has found an entry. `follows` is the end of the one before it, if it says so.
    pub(super) fn recover(&mut self, resets: u64, time: Duration, follows: Option<Offset>) {
        self.uncertainty.may_lack_acks |= self.uncertainty.precedes_hole;
        self.resets = resets;
        self.time = time;
        self.last_entry_to = follows.unwrap_or(self.last_entry_to);
    }

    /// A summary says where the group's last whole entry ends.
    pub(crate) const fn recover_summary(&mut self, whole_to: Offset, is_due: bool) {
        self.written_to = whole_to;
        self.whole_to = whole_to;
        self.fallback = whole_to;
        self.is_due = is_due;
    }

    /// Whether the log may have a later ack without an earlier one, because entries are missing.
    pub(crate) const fn may_lack_acks(&self) -> bool {
        self.uncertainty.may_lack_acks
    }

    pub(crate) const fn follows_older_leader(&self) -> bool {
        self.uncertainty.follows_older_leader
    }

    pub(crate) const fn expect_older_leader(&mut self) {
        self.uncertainty.follows_older_leader = true;
    }

    /// Recovery has found a delta without the entries before it.
    pub(crate) const fn note_missing_entries(&mut self) {
        self.uncertainty.may_lack_acks = true;
    }

    /// The log has a hole after the group's last entry.
    pub(crate) const fn note_hole(&mut self) {
        self.uncertainty.precedes_hole = true;
        self.write_whole();
    }

    /// A member resumes, and may repeat acks that are later than those in a hole.
    pub(crate) const fn note_claims(&mut self) {
        self.uncertainty.may_lack_acks |= self.uncertainty.precedes_hole;
    }

    pub(super) fn trust_acks(&mut self) {
        self.uncertainty = AckUncertainty::default();
    }

    /// Records have failed. If that is deferred, their member is told that it is stored: a crash then only makes them come earlier,
    /// with fewer failures.
    pub(super) const fn store_failures(&mut self) {
        if self.awaits_turn() {
            self.pacing.has_deferred = true;
        } else {
            self.is_due = true;
        }
    }

    /// The records in `range` wait for `delay`, because they were postponed or have failed.
    pub(super) fn store_delay(&mut self, range: Range<Offset>, delay: Duration, changes: &mut Changes) {
        if self.defers(delay) {
            self.store_failures();
        } else {
            changes.require(range);
            self.is_due = true;
        }
    }

    /// Whether a delay of this length waits for the group's turn to be stored.
    pub(crate) fn defers(&self, delay: Duration) -> bool {
        self.awaits_turn() && delay <= MAX_PACED_DELAY
    }

    const fn awaits_turn(&self) -> bool {
        self.pacing.next_turn.is_some() && !self.pacing.has_turn
    }

    /// Whether the next entry has all failures.
    pub(super) fn writes_failures(&self, runs: &Runs) -> bool {
        let mut failed = runs.changes().failed().flat_map(|range| runs.within(range));
        !self.awaits_turn() || failed.nth(FEW_RUNS).is_none()
    }

    /// When the group's next turn begins. `None` while it stores its failures at once.
    pub(crate) const fn next_turn(&self) -> Option<Duration> {
        self.pacing.next_turn
    }

    pub(crate) const fn set_next_turn(&mut self, time: Option<Duration>) {
        self.pacing.next_turn = time;
    }

    /// Makes the deferred failures due. Returns false if there are none.
    pub(crate) fn begin_turn(&mut self) -> bool {
        let had_deferred = mem::take(&mut self.pacing.has_deferred);
        self.pacing.has_turn |= had_deferred;
        self.is_due |= had_deferred;
        had_deferred
    }
}
