//! What an entry of the log says about the ledger: how a leader makes that, and how recovery applies it.
//!
//! A *delta* replaces the ranges that have changed. It names each ack, and an offset that no entry names stays unacknowledged. So if
//! entries are missing, recovery only knows fewer acks. A reset or a redrive takes acks back; a delta therefore builds only on entries
//! with the same number of resets.
//!
//! Records move between the schedule and the runs, and a missing entry would lose those. So while a group has a schedule, a delta
//! builds only on the entry right before it.

use alloc::vec::Vec;
use core::{mem, ops::Range, time::Duration};

use felix_wire::Offset;

use super::{ALL_OFFSETS, Ledger, Run, Runs, Schedule, ScheduledRange, State};

/// The ledger's part of an entry. Its times are wall times, since 1970. It does not say who holds a record; members claim theirs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LedgerEntry {
    /// How often acks were taken back.
    pub(crate) resets: u64,
    /// When it was written.
    pub(crate) time: Duration,
    /// From the group's position to its `next`.
    pub(crate) open: Range<Offset>,
    /// `None` if the group has no schedule, and has had none since its last entry.
    pub(crate) schedule: Option<ScheduleChanges>,
    /// In rising order, within `open`.
    pub(crate) replacements: Vec<Replacement>,
}

/// What an entry says about the schedule. Both lists are in rising order, and within the entry's `open`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScheduleChanges {
    /// The offset after the batch with the group's entry before this one.
    pub(crate) follows: Offset,
    /// The offsets that no longer belong to their former ranges.
    pub(crate) replaced: Vec<Range<Offset>>,
    pub(crate) ranges: Vec<ScheduledRange>,
}

/// All runs in a range. Its other offsets are acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replacement {
    pub(crate) range: Range<Offset>,
    pub(crate) runs: Vec<(Range<Offset>, Run)>,
}

impl ScheduleChanges {
    fn new(schedule: &Schedule, replaced: Vec<Range<Offset>>, follows: Offset) -> Self {
        let ranges = replaced.iter().flat_map(|offsets| {
            schedule.within(offsets.clone()).map(|range| ScheduledRange {
                offsets: range.offsets.start.max(offsets.start)..range.offsets.end.min(offsets.end),
                ..*range
            })
        });
        Self {
            follows,
            ranges: ranges.collect(),
            replaced,
        }
    }
}

impl Replacement {
    /// The runs in `range` at the wall time `time`, which is `now` on the clock that their delays use.
    pub(crate) fn new(runs: &Runs, range: Range<Offset>, time: Duration, now: Duration) -> Self {
        let runs = runs.within(range.clone()).map(|(range, run)| {
            let state = match run.state {
                State::Postponed(_) | State::Due => run.state,
                State::Ready | State::Delayed(_) | State::Held(_) => {
                    delayed_until(time, delay_ms(run.state, now))
                }
            };
            (range, run.with(state))
        });
        Self {
            runs: runs.collect(),
            range,
        }
    }
}

impl LedgerEntry {
    /// The whole state that is valid in a log that ends at `end`. The times are those of [`Replacement::new`].
    pub(crate) fn whole(ledger: &Ledger, end: Offset, time: Duration, now: Duration) -> Self {
        let open = ledger.position().min(end)..ledger.next.min(end);
        let follows = ledger.storage.last_entry_to();
        let has_schedule = !ledger.schedule.is_empty();
        Self {
            resets: ledger.storage.resets(),
            time,
            schedule: has_schedule
                .then(|| ScheduleChanges::new(&ledger.schedule, Vec::from([open.clone()]), follows)),
            replacements: Vec::from([Replacement::new(&ledger.runs, open.clone(), time, now)]),
            open,
        }
    }

    /// The changes since [`Ledger::begin_changes`]. The times are those of [`Replacement::new`].
    pub(crate) fn delta(ledger: &Ledger, time: Duration, now: Duration) -> Self {
        let Ledger {
            next,
            runs,
            schedule,
            storage,
            ..
        } = ledger;
        let open = ledger.position()..*next;
        let changed = runs.changes().within(&open, storage.writes_failures(runs));
        let replacements = changed
            .iter()
            .map(|range| Replacement::new(runs, range, time, now));
        Self {
            resets: storage.resets(),
            time,
            schedule: schedule
                .is_in_use()
                .then(|| ScheduleChanges::new(schedule, schedule.changes(&open), storage.last_entry_to())),
            replacements: replacements.collect(),
            open,
        }
    }

    /// Whether a summary has given the ledger a later state than this delta has.
    pub(crate) fn is_included_in(&self, ledger: &Ledger) -> bool {
        let is_older = |changes: &ScheduleChanges| changes.follows < ledger.storage.last_entry_to();
        self.resets == ledger.storage.resets()
            && !ledger.schedule.is_empty()
            && self.schedule.as_ref().is_some_and(is_older)
    }

    /// Whether this delta may be applied to the ledger. It may not if an entry that has changed the schedule may be missing.
    pub(crate) fn builds_on(&self, ledger: &Ledger) -> bool {
        let is_later = |changes: &ScheduleChanges| changes.follows > ledger.storage.last_entry_to();
        self.resets == ledger.storage.resets()
            && (ledger.schedule.is_empty() || !self.schedule.as_ref().is_some_and(is_later))
    }
}

impl Ledger {
    /// The log has the entry that was made last, and the changes count from there.
    pub(crate) fn begin_changes(&mut self) {
        let has_all = !self.storage.has_base() || self.storage.writes_failures(&self.runs);
        let has_deferred = self.runs.begin_changes(self.next, has_all);
        self.schedule.begin_changes(self.next);
        self.storage.begin_changes(has_deferred);
    }

    /// Applies a delta that [builds on](LedgerEntry::builds_on) this ledger, or any entry to a new one.
    pub(crate) fn recover(&mut self, entry: LedgerEntry) {
        let follows = entry.schedule.as_ref().map(|changes| changes.follows);
        self.storage.recover(entry.resets, entry.time, follows);
        self.runs.insert(self.next..entry.open.end, Run::NEW);
        self.next = entry.open.end;
        for outside in [Offset::ZERO..entry.open.start, entry.open.end..ALL_OFFSETS.end] {
            self.runs.update(outside.clone(), |_| None);
            self.schedule.cut(outside);
        }
        if let Some(changes) = entry.schedule {
            for offsets in changes.replaced {
                self.schedule.cut(offsets);
            }
            for range in changes.ranges {
                self.schedule.cut(range.offsets.clone());
                self.schedule.insert(range);
            }
        }
        for Replacement { range, runs } in entry.replacements {
            self.runs.update(range, |_| None);
            for (range, run) in runs {
                self.runs.insert(range, run);
            }
        }
    }

    /// Moves the delays that were read from the log to the monotonic clock. Its time is `now` at the wall time `wall`.
    pub(crate) fn continue_delays(&mut self, now: Duration, wall: Duration) {
        // A clock that is behind the former leader's must not prolong a delay beyond what was left of it.
        let wall = wall.max(self.storage.time());
        let stored = mem::take(&mut self.runs);
        for (range, mut run) in stored.within(ALL_OFFSETS) {
            if let State::Delayed(until) = &mut run.state {
                *until = now + until.saturating_sub(wall);
            }
            self.runs.insert(range, run);
        }
    }
}

/// The milliseconds for which a run in this state waits after `now`.
pub(crate) fn delay_ms(state: State, now: Duration) -> u32 {
    match state {
        State::Delayed(until) | State::Postponed(until) => millis(until.saturating_sub(now)),
        State::Held(hold) => millis(hold.retries_at().saturating_sub(now)),
        State::Ready | State::Due => 0,
    }
}

/// The state of a run that waits for so many milliseconds after `now`.
pub(crate) fn delayed_until(now: Duration, delay_ms: u32) -> State {
    match delay_ms {
        0 => State::Ready,
        delay => State::Delayed(now + Duration::from_millis(delay.into())),
    }
}

/// Like [`delayed_until`], for a run that was postponed.
pub(crate) fn postponed_until(now: Duration, delay_ms: u32) -> State {
    match delay_ms {
        0 => State::Due,
        delay => State::Postponed(now + Duration::from_millis(delay.into())),
    }
}

/// Rounds up, so that no delay ends early.
pub(crate) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}
