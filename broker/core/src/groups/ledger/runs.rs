//! The unacknowledged records of a group, as runs of consecutive offsets that have the same state.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::{mem, ops::Range, time::Duration};

use felix_wire::{MemberId, Offset};

use super::changes::Changes;

pub(crate) const ALL_OFFSETS: Range<Offset> = Offset::ZERO..Offset(u64::MAX);
/// The batch of a postponed record is kept only this long before its time, if the log has it. Otherwise it would displace the rings.
const KEPT_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The records wait for a member.
    Ready,
    /// They have failed, or their requester is paused. They become ready at this time.
    Delayed(Duration),
    /// They become due at this wall time.
    Postponed(Duration),
    /// They were postponed or redriven, and wait for a member.
    Due,
    Held(Hold),
}

/// How a member holds records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub(crate) member: MemberId,
    /// The member has fetched the record in isolation, so its loss counts as a failure of the record.
    pub(crate) is_alone: bool,
    /// The member has joined again, and has not claimed the records yet.
    pub(crate) is_unclaimed: bool,
    /// A member with key order has not begun these isolated records, so its loss does not count for them.
    pub(crate) is_unannounced: bool,
    /// See [`Self::retries_at`]. A `Duration` would make each run larger.
    retries_at_ms: u64,
}

impl Hold {
    pub(crate) const fn of(member: MemberId) -> Self {
        Self {
            member,
            is_alone: false,
            is_unclaimed: false,
            is_unannounced: false,
            retries_at_ms: 0,
        }
    }

    pub(crate) fn delayed_until(self, until: Duration) -> Self {
        Self {
            retries_at_ms: u64::try_from(until.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX),
            ..self
        }
    }

    /// When the delay ends of failed records that a member with key order holds.
    pub(crate) const fn retries_at(self) -> Duration {
        Duration::from_millis(self.retries_at_ms)
    }
}

/// The state that the records of a run share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) state: State,
    pub(crate) failures: u32,
    /// How many members were lost while they held the records, since the last nack.
    pub(crate) losses: u8,
    /// The records were acknowledged once, and handed back.
    pub(crate) is_redriven: bool,
}

impl Run {
    pub(crate) const NEW: Self = Self {
        state: State::Ready,
        failures: 0,
        losses: 0,
        is_redriven: false,
    };

    pub(crate) const fn with(self, state: State) -> Self {
        Self { state, ..self }
    }

    pub(crate) const fn held_by(self, member: MemberId, is_alone: bool) -> Self {
        self.with(State::Held(Hold {
            is_alone,
            ..Hold::of(member)
        }))
    }

    /// The hold of `member`, if that member holds the run.
    pub(crate) fn hold_of(self, member: MemberId) -> Option<Hold> {
        match self.state {
            State::Held(hold) if hold.member == member => Some(hold),
            State::Held(_) | State::Ready | State::Delayed(_) | State::Postponed(_) | State::Due => None,
        }
    }

    /// Whether the records only wait for a member.
    pub(crate) const fn is_available(self) -> bool {
        matches!(self.state, State::Ready | State::Due)
    }

    pub(crate) const fn is_held(self) -> bool {
        matches!(self.state, State::Held(_))
    }

    /// Whether the records may be dispatched soon after the wall time `wall`.
    pub(crate) fn is_needed_soon(self, wall: Duration) -> bool {
        !matches!(self.state, State::Postponed(until) if until > wall + KEPT_FOR)
    }

    pub(crate) const fn attempt(self) -> u32 {
        self.failures.saturating_add(1)
    }
}

/// The runs in one state, so that dispatch finds the first without a search.
#[derive(Clone, Debug, Default)]
struct Index {
    starts: BTreeSet<Offset>,
    records: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Runs {
    /// By their first offset, with their end. They do not overlap, and equal neighbours are merged.
    runs: BTreeMap<Offset, (Offset, Run)>,
    ready: Index,
    isolated: Index,
    due: Index,
    /// The first offsets of the delayed runs, by the end of their delay.
    delayed: BTreeSet<(Duration, Offset)>,
    /// The same for the postponed runs, and the number of their records.
    postponed: BTreeSet<(Duration, Offset)>,
    later: u64,
    records: u64,
    held: u64,
    redriven: u64,
    changes: Changes,
}

impl Runs {
    /// The number of runs that are neither postponed nor due.
    pub(crate) fn active_runs(&self) -> usize {
        self.runs.len() - self.postponed.len() - self.due.starts.len()
    }

    pub(crate) const fn records(&self) -> u64 {
        self.records
    }

    /// The records that are neither postponed nor due.
    pub(crate) const fn active_records(&self) -> u64 {
        self.records - self.postponed_records()
    }

    /// The records that are held, delayed or isolated.
    pub(crate) const fn records_in_progress(&self) -> u64 {
        self.active_records() - self.ready.records
    }

    /// The records that are postponed or due.
    pub(crate) const fn postponed_records(&self) -> u64 {
        self.later + self.due.records
    }

    /// The records whose time has not come.
    pub(crate) const fn later_records(&self) -> u64 {
        self.later
    }

    pub(crate) const fn due_records(&self) -> u64 {
        self.due.records
    }

    /// The records that have failed and are not postponed. This visits all runs.
    pub(crate) fn retried_records(&self) -> u64 {
        let is_retried = |run: &Run| run.failures > 0 && !matches!(run.state, State::Postponed(_));
        let retried = self.within(ALL_OFFSETS).filter(|(_, run)| is_retried(run));
        retried.map(|(range, _)| range.start.distance_to(range.end)).sum()
    }

    pub(crate) const fn has_redriven(&self) -> bool {
        self.redriven > 0
    }

    pub(crate) const fn held_records(&self) -> u64 {
        self.held
    }

    /// The records that are ready and not isolated.
    pub(crate) const fn ready_records(&self) -> u64 {
        self.ready.records
    }

    /// The records that are ready and isolated.
    pub(crate) const fn isolated_records(&self) -> u64 {
        self.isolated.records
    }

    /// The first run that is ready and not isolated, or else the first that is due.
    pub(crate) fn first_available(&self) -> Option<(Range<Offset>, Run)> {
        self.first_from(*self.ready.starts.first().or_else(|| self.due.starts.first())?)
    }

    pub(crate) fn first_isolated(&self) -> Option<(Range<Offset>, Run)> {
        self.first_from(*self.isolated.starts.first()?)
    }

    /// The first run that ends after `offset`.
    pub(crate) fn first_from(&self, offset: Offset) -> Option<(Range<Offset>, Run)> {
        let containing = self.runs.range(..=offset).next_back();
        let containing = containing.filter(|(_, (to, _))| *to > offset);
        let (&from, &(to, run)) = containing.or_else(|| self.runs.range(offset..).next())?;
        Some((from..to, run))
    }

    /// The run of one record, if it has one.
    pub(crate) fn at(&self, offset: Offset) -> Option<Run> {
        self.within(offset..offset.plus(1)).next().map(|(_, run)| run)
    }

    /// The parts of the runs that lie in `range`.
    pub(crate) fn within(&self, range: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, Run)> {
        let first = self
            .first_from(range.start)
            .map_or(range.end, |(run, _)| run.start);
        let parts = self
            .runs
            .range(first..)
            .map(move |(&from, &(to, run))| (from.max(range.start)..to.min(range.end), run));
        parts.take_while(|(part, _)| !part.is_empty())
    }

    /// Adds offsets that are in no run.
    pub(super) fn insert(&mut self, mut range: Range<Offset>, run: Run) {
        if range.is_empty() {
            return;
        }
        if let Some((&from, before)) = self.runs.range(..range.start).next_back()
            && *before == (range.start, run)
        {
            self.remove(from);
            range.start = from;
        }
        if let Some(&(to, after)) = self.runs.get(&range.end)
            && after == run
        {
            self.remove(range.end);
            range.end = to;
        }
        let records = range.start.distance_to(range.end);
        self.runs.insert(range.start, (range.end, run));
        self.records += records;
        self.held += if run.is_held() { records } else { 0 };
        self.redriven += if run.is_redriven { records } else { 0 };
        if let Some(index) = self.index_of(run) {
            index.starts.insert(range.start);
            index.records += records;
        }
        if let State::Delayed(until) = run.state {
            self.delayed.insert((until, range.start));
        } else if let State::Postponed(until) = run.state {
            self.postponed.insert((until, range.start));
            self.later += records;
        }
    }

    /// Gives those of the offsets a run that have none.
    pub(super) fn fill(&mut self, offsets: Range<Offset>, state: State) {
        let known = Vec::from_iter(self.within(offsets.clone()).map(|(known, _)| known));
        let mut from = offsets.start;
        let end = offsets.end..offsets.end;
        for known in known.into_iter().chain([end]) {
            self.insert(from..known.start, Run::NEW.with(state));
            self.changes.require(from..known.start);
            from = known.end;
        }
    }

    /// Changes the runs in `range`, and splits them at its ends. `None` removes a run. Returns whether anything has changed.
    pub(super) fn update(
        &mut self,
        range: Range<Offset>,
        mut change: impl FnMut(Run) -> Option<Run>,
    ) -> bool {
        let mut at = range.start;
        let mut has_changed = false;
        while at < range.end
            && let Some((whole, run)) = self.first_from(at)
            && whole.start < range.end
        {
            let part = whole.start.max(at)..whole.end.min(range.end);
            at = part.end;
            let changed = change(run);
            if changed == Some(run) {
                continue;
            }
            has_changed = true;
            self.changes.record(&part, run, changed);
            self.remove(whole.start);
            self.insert(whole.start..part.start, run);
            self.insert(part.end..whole.end, run);
            if let Some(changed) = changed {
                self.insert(part, changed);
            }
        }
        has_changed
    }

    /// Changes the held runs in `range`. It passes other runs much faster than [`Self::update`], and most may be postponed.
    pub(super) fn update_held(&mut self, range: Range<Offset>, change: impl Fn(Run, Hold) -> Run) {
        let mut at = range.start;
        let with_hold = |(part, run): (Range<Offset>, Run)| match run.state {
            State::Held(hold) => Some((part, hold)),
            State::Ready | State::Delayed(_) | State::Postponed(_) | State::Due => None,
        };
        while self.held > 0 && at < range.end {
            let Some((part, hold)) = self.within(at..range.end).find_map(with_hold) else {
                return;
            };
            at = part.end;
            self.update(part, |run| Some(change(run, hold)));
        }
    }

    /// Makes the postponed runs due whose time has come. Returns the time until the next one.
    pub(super) fn end_postponements(&mut self, wall: Duration) -> Duration {
        while let Some(&(until, from)) = self.postponed.first() {
            if until > wall {
                return until - wall;
            }
            let Some((range, _)) = self.first_from(from) else {
                break;
            };
            self.update(range, |run| Some(run.with(State::Due)));
        }
        Duration::MAX
    }

    /// Makes the runs ready whose delay has passed. Returns when the next delay ends.
    pub(super) fn end_delays(&mut self, now: Duration) -> Duration {
        while let Some(&(until, from)) = self.delayed.first()
            && let Some((range, _)) = self.first_from(from)
        {
            if until > now {
                return until;
            }
            self.update(range, |run| Some(run.with(State::Ready)));
        }
        Duration::MAX
    }

    pub(super) const fn changes(&self) -> &Changes {
        &self.changes
    }

    pub(super) const fn changes_mut(&mut self) -> &mut Changes {
        &mut self.changes
    }

    /// The log has the runs below `next`, with or without their failures. Returns whether it lacks any of those.
    pub(super) fn begin_changes(&mut self, next: Offset, has_failures: bool) -> bool {
        let changes = mem::take(&mut self.changes);
        self.changes =
            changes.after_entry(next, |range| !has_failures && self.within(range).next().is_some());
        self.changes.failed().next().is_some()
    }

    fn remove(&mut self, from: Offset) {
        let Some((to, run)) = self.runs.remove(&from) else {
            return;
        };
        let records = from.distance_to(to);
        self.records -= records;
        self.held -= if run.is_held() { records } else { 0 };
        self.redriven -= if run.is_redriven { records } else { 0 };
        if let Some(index) = self.index_of(run) {
            index.starts.remove(&from);
            index.records -= records;
        }
        if let State::Delayed(until) = run.state {
            self.delayed.remove(&(until, from));
        } else if let State::Postponed(until) = run.state {
            self.postponed.remove(&(until, from));
            self.later -= records;
        }
    }

    const fn index_of(&mut self, run: Run) -> Option<&mut Index> {
        match run.state {
            State::Ready if run.is_isolated() => Some(&mut self.isolated),
            State::Ready => Some(&mut self.ready),
            State::Due => Some(&mut self.due),
            State::Delayed(_) | State::Postponed(_) | State::Held(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_end_in_their_order_also_after_a_split() {
        let second = Duration::from_secs;
        let mut runs = Runs::default();
        runs.insert(Offset(0)..Offset(5), Run::NEW.with(State::Delayed(second(2))));
        runs.insert(Offset(5)..Offset(10), Run::NEW.with(State::Delayed(second(1))));
        runs.update(Offset(6)..Offset(7), |_| None);
        for (now, next, ready) in [(0, second(1), 0), (1, second(2), 4), (2, Duration::MAX, 9)] {
            assert_eq!(
                (runs.end_delays(second(now)), runs.ready_records()),
                (next, ready)
            );
        }
    }

    #[test]
    fn runs_are_split_by_a_change_and_merged_when_it_is_undone() {
        let spans =
            |runs: &Runs| Vec::from_iter(runs.within(ALL_OFFSETS).map(|(at, _)| (at.start.0, at.end.0)));
        let mut runs = Runs::default();
        runs.insert(Offset(0)..Offset(10), Run::NEW);
        assert!(runs.update(Offset(3)..Offset(5), |run| Some(run.held_by(MemberId(1), false))));
        assert_eq!(spans(&runs), [(0, 3), (3, 5), (5, 10)]);
        assert_eq!((runs.ready_records(), runs.held_records()), (8, 2));
        assert!(runs.update(Offset(0)..Offset(4), |_| None));
        assert!(!runs.update(Offset(0)..Offset(4), |_| None));
        assert!(runs.update(ALL_OFFSETS, |run| Some(run.with(State::Ready))));
        assert_eq!(spans(&runs), [(4, 10)]);
        assert_eq!((runs.records(), runs.ready_records()), (6, 6));
    }
}
