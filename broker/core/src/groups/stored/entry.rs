//! What an entry of the log says about a group, apart from its bytes: how a leader makes one, and how recovery applies it.
//!
//! A *delta* replaces the ranges that have changed. It names each ack, and an offset that no entry names stays unacknowledged. So if
//! entries are missing, recovery only knows fewer acks. A reset or a redrive takes acks back; a delta therefore builds only on entries with the
//! same number of resets.
//!
//! Records move between the schedule and the runs, and a missing entry would lose those. So while a group has a schedule, a delta
//! builds only on the entry right before it.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{GapReason, Generation, GroupKind, MemberId, Nanos, Offset};

use crate::groups::{
    GroupConfig, Users,
    clocks::Clocks,
    group::Group,
    kind::order::AncestorWait,
    ledger::changes::OffsetSet,
    ledger::runs::{ALL_OFFSETS, Run, State},
    ledger::schedule::ScheduledRange,
    members::member::Member,
    members::unconfirmed_gap::UnconfirmedGap,
};

/// The session timeout with which a delta removes a member. No member may have it.
pub(super) const REMOVED: u32 = 0;

/// An entry of a group in the log. Its times are wall times, since 1970. It does not say who holds a record; members claim theirs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) is_whole: bool,
    pub(super) generation: Generation,
    pub(super) kind: GroupKind,
    pub(super) users: Users,
    pub(super) resets: u64,
    /// The group no longer waits for the ancestors of its shard.
    pub(super) has_passed_cuts: bool,
    /// When it was written.
    pub(super) time: Duration,
    /// From the group's position to its `next`.
    pub(super) open: Range<Offset>,
    /// See `Group::begins_at`. Only a whole entry has it.
    pub(super) begins_at: Option<Nanos>,
    /// 0 in a delta, which leaves it as it is.
    pub(super) first_horizon: Offset,
    /// 0 in a delta too, and once the group has passed it.
    pub(super) cutoff: Offset,
    /// The unconfirmed gaps of all members, joined into one.
    pub(super) gap: Option<(Range<Offset>, GapReason)>,
    /// With their session timeouts in milliseconds. A delta has those that have changed.
    pub(super) members: Vec<(MemberId, u32)>,
    /// `None` if the group has no schedule, and has had none since its last entry.
    pub(super) schedule: Option<ScheduleChanges>,
    /// In rising order, within `open`.
    pub(super) replacements: Vec<Replacement>,
}

/// What an entry says about the schedule. Both lists are in rising order, and within the entry's `open`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScheduleChanges {
    /// The offset after the batch with the group's entry before this one.
    pub(super) follows: Offset,
    /// The offsets that no longer belong to their former ranges.
    pub(super) replaced: Vec<Range<Offset>>,
    pub(super) ranges: Vec<ScheduledRange>,
}

/// All runs in a range. Its other offsets are acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Replacement {
    pub(super) range: Range<Offset>,
    pub(super) runs: Vec<(Range<Offset>, Run)>,
}

impl Group {
    /// The whole state that is valid in a log that ends at `end`, at the wall time `time`.
    pub(super) fn whole_entry(&self, end: Offset, clocks: Clocks, time: Duration) -> Entry {
        let mut entry = self.entry_without_changes(end, time);
        entry.is_whole = true;
        entry.begins_at = self.begins_at;
        entry.first_horizon = self.first_horizon;
        if self.cutoff > entry.open.start {
            entry.cutoff = self.cutoff;
        }
        entry.members = self.members_to_store().collect();
        if !self.schedule.is_empty() {
            entry.schedule = Some(self.schedule_changes(Vec::from([entry.open.clone()])));
        }
        entry.replacements = Vec::from([self.replacement(entry.open.clone(), clocks, time)]);
        entry
    }

    /// The changes since the last entry, at the wall time `time`.
    pub(super) fn delta(&self, clocks: Clocks, time: Duration) -> Entry {
        let mut entry = self.entry_without_changes(ALL_OFFSETS.end, time);
        let stored = &self.storage.members;
        let present = Vec::from_iter(self.members_to_store());
        let is_gone = |id: &MemberId| present.binary_search_by_key(id, |(id, _)| *id).is_err();
        let removed = stored.iter().filter(|(id, _)| is_gone(id));
        entry.members.extend(removed.map(|(id, _)| (*id, REMOVED)));
        // A summary between the two entries may lack a member that was lost then and is joining again.
        let is_joining = |id| {
            self.members
                .get(id)
                .is_some_and(|member| member.expires_at == Duration::MAX)
        };
        let changed = present
            .iter()
            .filter(|member| stored.binary_search(member).is_err() || is_joining(&member.0));
        entry.members.extend(changed);

        let changes = &self.runs.changes;
        let mut ranges = OffsetSet::default();
        let failed = self.writes_failures().then(|| changes.failed.iter());
        let untracked = changes.tracked_below..entry.open.end;
        let tracked = changes.required.iter().chain(failed.into_iter().flatten());
        for range in tracked.chain([untracked]) {
            ranges.insert(range.start.max(entry.open.start)..range.end.min(entry.open.end));
        }
        let replacements = ranges.iter().map(|range| self.replacement(range, clocks, time));
        entry.replacements = replacements.collect();
        if self.schedule.is_in_use() {
            entry.schedule = Some(self.schedule_changes(self.schedule.changes(&entry.open)));
        }
        entry
    }

    fn schedule_changes(&self, replaced: Vec<Range<Offset>>) -> ScheduleChanges {
        let ranges = replaced.iter().flat_map(|offsets| {
            self.schedule.within(offsets.clone()).map(|range| ScheduledRange {
                offsets: range.offsets.start.max(offsets.start)..range.offsets.end.min(offsets.end),
                ..*range
            })
        });
        ScheduleChanges {
            follows: self.storage.last_entry_to,
            ranges: ranges.collect(),
            replaced,
        }
    }

    /// Whether a summary has given the group a later state than this delta has.
    pub(super) fn includes(&self, entry: &Entry) -> bool {
        let is_same = (self.config.generation, self.storage.resets) == (entry.generation, entry.resets);
        let is_older = |changes: &ScheduleChanges| changes.follows < self.storage.last_entry_to;
        !entry.is_whole
            && is_same
            && !self.schedule.is_empty()
            && entry.schedule.as_ref().is_some_and(is_older)
    }

    /// Whether an entry that has changed the schedule may be missing before this one.
    fn lacks_entry_before(&self, entry: &Entry) -> bool {
        let is_later = |changes: &ScheduleChanges| changes.follows > self.storage.last_entry_to;
        !self.schedule.is_empty() && entry.schedule.as_ref().is_some_and(is_later)
    }

    /// Sorted by id.
    pub(super) fn members_to_store(&self) -> impl Iterator<Item = (MemberId, u32)> {
        let members = self.members.iter();
        let staying = members.filter(|(_, member)| !member.is_leaving && !member.is_hosted);
        staying.map(|(id, member)| (*id, millis(member.session_timeout)))
    }

    fn entry_without_changes(&self, end: Offset, time: Duration) -> Entry {
        let mut gap = self.orphaned_gap;
        let members = self.members.values();
        for connection in members.filter_map(|member| member.connection.as_ref()) {
            gap.append(connection.unconfirmed_gap);
        }
        Entry {
            is_whole: false,
            generation: self.config.generation,
            kind: self.config.kind,
            users: self.users,
            resets: self.storage.resets,
            has_passed_cuts: self.ancestor_wait == AncestorWait::Over,
            time,
            open: self.position().min(end)..self.next.min(end),
            begins_at: None,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
            gap: gap.take().and_then(|gap| Some((gap.from..gap.to?, gap.reason))),
            members: Vec::new(),
            schedule: None,
            replacements: Vec::new(),
        }
    }

    pub(super) fn replacement(&self, range: Range<Offset>, clocks: Clocks, time: Duration) -> Replacement {
        // `now` is `time` on the clock that the delays use. A clock that has gone back must not prolong them.
        let now = if self.is_recovered() {
            time.max(self.storage.time)
        } else {
            clocks.monotonic_at(time).max(self.now())
        };
        let runs = self.runs.within(range.clone()).map(|(range, run)| {
            let state = match run.state {
                State::Postponed(_) | State::Due => run.state,
                State::Ready | State::Delayed(_) | State::Held(_) => {
                    delayed_until(time, delay_ms(run.state, now))
                }
            };
            (range, run.with(state))
        });
        Replacement {
            runs: runs.collect(),
            range,
        }
    }

    /// The group after an entry. `former` is what recovery has found for its name so far.
    pub(super) fn with_entry(former: Option<Self>, entry: Entry) -> Self {
        let config = GroupConfig {
            generation: entry.generation,
            kind: entry.kind,
            window: None,
            start: None,
        };
        let is_base = |group: &Self| (group.config, group.storage.resets) == (config, entry.resets);
        let mut group = former
            .filter(|group| !entry.is_whole && is_base(group) && !group.lacks_entry_before(&entry))
            .unwrap_or_else(|| {
                let mut group = Self::recovered(config, Offset::ZERO);
                group.handover.may_lack_acks = !entry.is_whole;
                group
            });
        group.handover.may_lack_acks |= group.handover.precedes_hole;
        group.users = entry.users;
        group.storage.resets = entry.resets;
        group.storage.time = entry.time;
        if entry.has_passed_cuts {
            group.ancestor_wait = AncestorWait::Over;
        }
        group.begins_at = entry.begins_at.or(group.begins_at);
        group.first_horizon = entry.first_horizon.max(group.first_horizon);
        group.cutoff = entry.cutoff.max(group.cutoff);
        group.orphaned_gap = entry
            .gap
            .map(|(range, reason)| UnconfirmedGap::recovered(range, reason))
            .unwrap_or_default();
        for (id, session_timeout_ms) in entry.members {
            if session_timeout_ms == REMOVED {
                group.members.remove(&id);
            } else {
                let mut member = Member::new(Duration::from_millis(session_timeout_ms.into()));
                member.is_awaited = true;
                group.members.insert(id, member);
            }
        }
        group.runs.insert(group.next..entry.open.end, Run::NEW);
        group.next = entry.open.end;
        group.runs.update(Offset::ZERO..entry.open.start, |_| None);
        group.runs.update(entry.open.end..ALL_OFFSETS.end, |_| None);
        group.schedule.cut(Offset::ZERO..entry.open.start);
        group.schedule.cut(entry.open.end..ALL_OFFSETS.end);
        if let Some(changes) = entry.schedule {
            group.storage.last_entry_to = changes.follows;
            for offsets in changes.replaced {
                group.schedule.cut(offsets);
            }
            for range in changes.ranges {
                group.schedule.cut(range.offsets.clone());
                group.schedule.insert(range);
            }
        }
        for Replacement { range, runs } in entry.replacements {
            group.runs.update(range, |_| None);
            for (range, run) in runs {
                group.runs.insert(range, run);
            }
        }
        group
    }
}

/// The milliseconds for which a run in this state waits after `now`.
pub(super) fn delay_ms(state: State, now: Duration) -> u32 {
    match state {
        State::Delayed(until) | State::Postponed(until) => millis(until.saturating_sub(now)),
        State::Held(hold) => millis(hold.retries_at().saturating_sub(now)),
        State::Ready | State::Due => 0,
    }
}

/// The state of a run that waits for so many milliseconds after `now`.
pub(super) fn delayed_until(now: Duration, delay_ms: u32) -> State {
    match delay_ms {
        0 => State::Ready,
        delay => State::Delayed(now + Duration::from_millis(delay.into())),
    }
}

/// Like [`delayed_until`], for a run that was postponed.
pub(super) fn postponed_until(now: Duration, delay_ms: u32) -> State {
    match delay_ms {
        0 => State::Due,
        delay => State::Postponed(now + Duration::from_millis(delay.into())),
    }
}

/// Rounds up, so that no delay ends early.
fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}
