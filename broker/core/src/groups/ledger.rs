//! The *ledger* of a group: which offsets are unacknowledged, in what state, and how much of that the log has. It knows neither the
//! bytes of the records nor the kind of the group, and a member only by its id.
//!
//! Each offset below `next` is acknowledged, waits in the [schedule], or is in exactly one [run](runs). Others can read both, but only
//! the ledger changes them. It makes the group *due* whenever the log has to learn of a change.

mod changes;
mod entry;
mod failures;
#[cfg(test)]
mod model;
mod runs;
mod schedule;
mod storage;

use alloc::vec::Vec;
use core::{mem, ops::Range, time::Duration};

use felix_wire::{Backoff, MemberId, Offset};

pub(crate) use entry::{
    LedgerEntry, Replacement, ScheduleChanges, delay_ms, delayed_until, millis, postponed_until,
};
pub(crate) use failures::ISOLATED_AT;
pub(crate) use runs::{ALL_OFFSETS, Hold, Run, Runs, State};
pub(crate) use schedule::{Schedule, Scheduled, ScheduledRange, Step};
pub(crate) use storage::Storage;

#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    next: Offset,
    runs: Runs,
    schedule: Schedule,
    storage: Storage,
    backoff: Backoff,
}

impl Ledger {
    /// A ledger in which all offsets below `next` are acknowledged.
    pub(crate) fn new(next: Offset, has_log: bool) -> Self {
        Self {
            next,
            runs: Runs::default(),
            schedule: Schedule::default(),
            storage: Storage::new(has_log),
            backoff: Backoff::DEFAULT,
        }
    }

    /// The first offset that was never dispatched. It may lie after control batches that are not synced yet.
    pub(crate) const fn next(&self) -> Offset {
        self.next
    }

    /// The offset below which all records are acknowledged.
    pub(crate) fn position(&self) -> Offset {
        let first = self.runs.first_from(Offset::ZERO);
        let first = first.map_or(self.next, |(range, _)| range.start);
        first.min(self.schedule.first_offset().unwrap_or(first))
    }

    pub(crate) const fn runs(&self) -> &Runs {
        &self.runs
    }

    pub(crate) const fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    pub(crate) const fn storage(&self) -> &Storage {
        &self.storage
    }

    /// An entry also has the header and the members, so their changes make the group due too.
    pub(crate) const fn storage_mut(&mut self) -> &mut Storage {
        &mut self.storage
    }

    /// Whether these offsets have only acknowledged records, or scheduled ones that the log has.
    pub(crate) fn is_done(&self, offsets: Range<Offset>) -> bool {
        offsets.end <= self.next
            && self.runs.within(offsets.clone()).next().is_none()
            && (self.storage.has_log() || !self.schedule.overlaps(offsets))
    }

    /// Records that offsets were dispatched, new ones or those of one run.
    pub(crate) fn hold(&mut self, range: Range<Offset>, run: Run) {
        assert!(
            range.start <= self.next,
            "a group skips no offset when it dispatches"
        );
        if range.start >= self.next {
            self.next = range.end;
            self.runs.insert(range, run);
        } else {
            self.runs.update(range, |_| Some(run));
        }
    }

    /// Makes the new offsets below `end` ready. Returns false if there are none.
    pub(crate) fn extend_to(&mut self, end: Offset) -> bool {
        if end <= self.next {
            return false;
        }
        self.runs.insert(self.next..end, Run::NEW);
        self.next = end;
        true
    }

    pub(crate) fn acknowledge(&mut self, range: Range<Offset>) {
        assert!(
            range.start <= self.next,
            "a group skips no offset when it acknowledges"
        );
        if self.runs.update(range.clone(), |_| None) || range.end > self.next {
            self.storage.mark_due();
        }
        self.next = self.next.max(range.end);
    }

    /// Changes how the records in `range` are held, or releases them. The log does not say who holds a record, so nothing is due.
    pub(crate) fn change_holds(&mut self, range: Range<Offset>, change: impl Fn(Run, Hold) -> State) {
        self.runs
            .update_held(range, |run, hold| run.with(change(run, hold)));
    }

    /// Makes the records in `range` ready that the member holds in a way that `applies` accepts.
    pub(crate) fn release(&mut self, id: MemberId, range: Range<Offset>, applies: impl Fn(&Hold) -> bool) {
        self.change_holds(range, |run, hold| {
            let is_released = hold.member == id && applies(&hold);
            if is_released { State::Ready } else { run.state }
        });
    }

    /// Gives a member the records in `range` that it held, and those that it `may_take`.
    pub(crate) fn claim(&mut self, id: MemberId, range: Range<Offset>, may_take: impl Fn(&Run) -> bool) {
        self.runs.update(range, |run| {
            Some(match run.hold_of(id) {
                Some(hold) => run.held_by(id, hold.is_alone),
                None if may_take(&run) => run.held_by(id, false),
                None => run,
            })
        });
    }

    /// Postpones the records in `range` that `is_own` accepts, from the wall time `wall` on. Returns false if there are none.
    pub(crate) fn postpone(
        &mut self,
        range: Range<Offset>,
        delay: Duration,
        wall: Duration,
        is_own: impl Fn(Run) -> bool,
    ) -> bool {
        let state = if delay.is_zero() {
            State::Due
        } else {
            State::Postponed(wall + delay)
        };
        let has_changed = self.runs.update(range.clone(), |run| {
            // The member has survived the records, so they need no isolation.
            let postponed = Run { losses: 0, ..run }.with(state);
            Some(if is_own(run) { postponed } else { run })
        });
        if has_changed {
            self.storage.store_delay(range, delay, self.runs.changes_mut());
        }
        has_changed
    }

    /// Makes the postponed records due whose time has come. Returns the time until the next one.
    pub(crate) fn end_postponements(&mut self, wall: Duration) -> Duration {
        self.runs.end_postponements(wall)
    }

    /// Makes the records ready whose delay has passed. Returns when the next delay ends.
    pub(crate) fn end_delays(&mut self, now: Duration) -> Duration {
        self.runs.end_delays(now)
    }

    /// Makes the records in `range` new again that are only `paused`.
    pub(crate) fn resume(&mut self, range: Range<Offset>, paused: Run) {
        self.runs
            .update(range, |run| Some(if run == paused { Run::NEW } else { run }));
    }

    /// Hands a record below `next` back to the group, without failures. It stays postponed if it is.
    pub(crate) fn redrive(&mut self, offset: Offset) {
        let range = offset..offset.plus(1);
        let redriven = Run {
            state: State::Due,
            is_redriven: true,
            ..Run::NEW
        };
        match self.runs.at(offset).map(|run| run.state) {
            None => self.runs.insert(range, redriven),
            Some(state @ State::Postponed(_)) => self.hold(range, redriven.with(state)),
            Some(State::Ready | State::Delayed(_) | State::Due | State::Held(_)) => {
                self.hold(range, redriven);
            }
        }
        self.storage.count_reset();
    }

    /// Takes back the acks below `end`, as far as they precede the position.
    pub(crate) fn undo_acks_below(&mut self, end: Offset) {
        self.runs.insert(Offset::ZERO..end.min(self.position()), Run::NEW);
        self.storage.count_reset();
    }

    /// Takes back the acks after the first unacknowledged record, and returns the former `next`. `None` if there is no such record.
    pub(crate) fn undo_acks_after_position(&mut self) -> Option<Offset> {
        // A redriven record has had its ack, so the later ones have not overtaken it.
        let runs = self
            .runs
            .within(ALL_OFFSETS)
            .skip_while(|(_, run)| run.is_redriven);
        let runs = Vec::from_iter(runs.map(|(range, _)| range));
        let (first, last) = (runs.first()?, runs.last()?);
        for (run, next) in runs.iter().zip(runs.iter().skip(1)) {
            self.runs.insert(run.end..next.start, Run::NEW);
        }
        self.runs.changes_mut().stop_tracking_from(first.end);
        Some(mem::replace(&mut self.next, last.end))
    }

    /// Makes `offset` the position, and forgets all attempts.
    pub(crate) fn reset(&mut self, offset: Offset) {
        self.next = offset;
        self.runs = Runs::default();
        self.schedule = Schedule::default();
        self.storage.count_reset();
        self.storage.trust_acks();
    }

    /// The log ends at `end` now, and new records will take the offsets from there on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.next = self.next.min(end);
        self.runs.update(end..ALL_OFFSETS.end, |_| None);
        self.schedule.cut(end..ALL_OFFSETS.end);
        self.storage.truncate(end);
    }

    /// A group at the end of the log stays there without becoming due. Otherwise each write would cause the next.
    pub(crate) fn pass_control_batch(&mut self, offsets: Range<Offset>) {
        if self.next == offsets.start {
            self.next = offsets.end;
        }
    }

    /// Postpones records that are early, each until its time.
    pub(crate) fn postpone_early(&mut self, early: &[Scheduled]) {
        for record in early {
            let state = State::Postponed(Duration::from_millis(record.time));
            self.runs.update(record.offset..record.offset.plus(1), |run| {
                Some(Run { losses: 0, ..run }.with(state))
            });
        }
        // A crash may undo this, because the headers are then read again.
        self.storage.store_failures();
    }

    /// Replaces the runs of records by ranges of the schedule. See [`Schedule::add`].
    pub(crate) fn move_to_schedule(
        &mut self,
        records: &[Scheduled],
        now_ms: u64,
        may_span: impl Fn(Range<Offset>) -> bool,
    ) {
        for adjacent in records.chunk_by(|one, next| one.offset.plus(1) == next.offset) {
            let from = adjacent[0].offset;
            self.runs.update(from..from.plus(adjacent.len() as u64), |_| None);
        }
        self.schedule.add(records, now_ms, may_span);
        self.storage.mark_due();
    }

    /// See [`Schedule::shrink_to`].
    pub(crate) fn shrink_schedule(
        &mut self,
        limit: usize,
        now_ms: u64,
        may_span: impl Fn(Range<Offset>) -> bool,
    ) {
        self.schedule.shrink_to(limit, now_ms, may_span);
    }

    /// Takes a [step](Schedule::step) towards the due records of the schedule. Those that it finds become runs.
    pub(crate) fn load_due(&mut self, now_ms: u64, most: usize) -> Option<Step> {
        let step = self.schedule.step(now_ms, most)?;
        if let Step::Due(records, _) = &step {
            for &offset in records {
                self.runs.fill(offset..offset.plus(1), State::Due);
            }
        }
        Some(step)
    }

    /// See [`Schedule::read`].
    pub(crate) fn read_scheduled(
        &mut self,
        records: impl Iterator<Item = Scheduled>,
        end: Offset,
        now_ms: u64,
    ) -> bool {
        self.schedule.read(records, end, now_ms)
    }

    /// Takes offsets out of the schedule, and makes those ready that have no run.
    pub(crate) fn unschedule(&mut self, offsets: Range<Offset>) {
        self.schedule.cut(offsets.clone());
        self.runs.fill(offsets, State::Ready);
    }
}
