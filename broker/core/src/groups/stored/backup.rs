//! The unfinished jobs of a group as a backup reads them, and the entry that gives them to a restored group.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{GroupKind, Nanos, Offset, SubscriptionName};

use super::entry::{Entry, time_of_delays, wall_time};
use crate::groups::{
    Groups, Users,
    clocks::since_1970,
    header::Origin,
    ledger::{LedgerEntry, Replacement, Run, ScheduleChanges, Scheduled, ScheduledRange, State},
};
use crate::restore::{BEGINNING, GENERATION};

/// The runs in a page of an ordered group. Only a redrive of very many records gives it more.
const MAX_ORDERED_RUNS: usize = 50_000;

/// The unfinished jobs of a group in one shard. The group has finished all other jobs below `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnfinishedJobs {
    /// The lists say nothing about the offsets from here on.
    pub end: Offset,
    /// In the order of their offsets.
    pub runs: Vec<JobRun>,
    /// In the order of their offsets. They may overlap runs.
    pub scheduled: Vec<ScheduledJobs>,
}

/// Consecutive unfinished jobs that have the same state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRun {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// How often they have failed.
    pub failures: u32,
    /// When they are due, in milliseconds since 1970; 0 if they do not wait.
    pub due_ms: u64,
    /// Whether they count as postponed, and not as in progress.
    pub is_postponed: bool,
}

/// The records in a range that still wait for their `deliver_at`: one that is due first, and all that are due after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledJobs {
    /// The range.
    pub offsets: Range<Offset>,
    /// The offset of the record that is due first.
    pub first_offset: Offset,
    /// Its time, in milliseconds since 1970.
    pub first_due_ms: u64,
    /// No record has a later time.
    pub last_due_ms: u64,
    /// An estimate of their number.
    pub records: u64,
}

impl Groups {
    /// The unfinished jobs of a group at these offsets, with at most `max_runs` runs, and whether that limit has cut them short.
    ///
    /// An ordered group has a higher limit, because its jobs have to be read at one moment. A later page might have a key's record as
    /// finished, while the page before it has an earlier record of that key as unfinished.
    pub fn unfinished_jobs(
        &self,
        name: &SubscriptionName,
        offsets: Range<Offset>,
        max_runs: usize,
    ) -> Option<(UnfinishedJobs, bool)> {
        let group = self.groups.get(name)?;
        let (queue, order) = (group.queue(), group.order());
        let runs = queue.runs();
        let mut page = offsets.start..offsets.end.min(queue.ledger.next()).max(offsets.start);
        let max_runs = if order.is_some() {
            MAX_ORDERED_RUNS
        } else {
            max_runs
        };
        // The first dispatch will undo the acks after the position, but a restored group would trust them.
        if order.is_some_and(|order| order.will_undo_acks(queue))
            && let Some((first, _)) = runs.first_from(Offset::ZERO)
        {
            page.end = first.end.clamp(page.start, page.end);
        }
        let left_out = runs.within(page.clone()).nth(max_runs);
        if let Some((offsets, _)) = &left_out {
            page.end = offsets.start;
        }
        let time = wall_time(queue, self.clocks);
        let stored = Replacement::new(runs, page.clone(), time, time_of_delays(queue, self.clocks, time));
        let scheduled = queue.ledger.schedule().within(page.clone());
        let jobs = UnfinishedJobs {
            end: page.end,
            runs: stored
                .runs
                .into_iter()
                .map(|run| JobRun::of(run, order.is_some()))
                .collect(),
            scheduled: scheduled
                .filter_map(|range| ScheduledJobs::part_of(range, &page))
                .collect(),
        };
        Some((jobs, left_out.is_some()))
    }
}

impl UnfinishedJobs {
    /// Whether the ranges of each list rise without overlapping, from the group's `position` to `end`.
    pub fn is_ordered_from(&self, position: Offset) -> bool {
        let open = position..self.end;
        is_ordered(self.runs.iter().map(|run| &run.offsets), &open)
            && is_ordered(self.scheduled.iter().map(|range| &range.offsets), &open)
    }
}

fn is_ordered<'a>(ranges: impl Iterator<Item = &'a Range<Offset>>, within: &Range<Offset>) -> bool {
    let mut end = within.start;
    for range in ranges {
        if range.start < end || range.is_empty() {
            return false;
        }
        end = range.end;
    }
    end <= within.end
}

impl JobRun {
    fn of((offsets, run): (Range<Offset>, Run), is_ordered: bool) -> Self {
        let due = match run.state {
            State::Delayed(until) | State::Postponed(until) => until,
            State::Ready | State::Due | State::Held(_) => Duration::ZERO,
        };
        Self {
            offsets,
            failures: run.failures,
            due_ms: u64::try_from(due.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX),
            // The redriven records of an ordered group are due too, but such a group cannot be restored with postponed jobs.
            is_postponed: !is_ordered && matches!(run.state, State::Postponed(_) | State::Due),
        }
    }

    /// The entry's format turns a time that has passed into no delay.
    fn stored_below(&self, end: Offset) -> Option<(Range<Offset>, Run)> {
        let until = Duration::from_millis(self.due_ms);
        let run = Run {
            state: if self.is_postponed {
                State::Postponed(until)
            } else {
                State::Delayed(until)
            },
            failures: self.failures,
            ..Run::NEW
        };
        Some((part_within(&self.offsets, &(Offset::ZERO..end))?, run))
    }
}

impl ScheduledJobs {
    /// The parts of a range share its number of records by their lengths.
    fn part_of(range: &ScheduledRange, page: &Range<Offset>) -> Option<Self> {
        let offsets = part_within(&range.offsets, page)?;
        let length_to = |offset| u128::from(range.offsets.start.distance_to(offset));
        let records_below =
            |offset| u128::from(range.records) * length_to(offset) / length_to(range.offsets.end);
        Some(Self {
            records: (records_below(offsets.end) - records_below(offsets.start)) as u64,
            offsets,
            first_offset: range.first.offset,
            first_due_ms: range.first.time,
            last_due_ms: range.last_time,
        })
    }

    fn stored_below(&self, end: Offset) -> Option<ScheduledRange> {
        Some(ScheduledRange {
            offsets: part_within(&self.offsets, &(Offset::ZERO..end))?,
            first: Scheduled {
                time: self.first_due_ms,
                offset: self.first_offset,
            },
            last_time: self.last_due_ms,
            records: self.records,
        })
    }
}

fn part_within(offsets: &Range<Offset>, bounds: &Range<Offset>) -> Option<Range<Offset>> {
    let part = offsets.start.max(bounds.start)..offsets.end.min(bounds.end);
    (!part.is_empty()).then_some(part)
}

impl Entry {
    /// A group from a backup, which has no members, and gets all records from `position` on.
    pub(super) fn restored(kind: GroupKind, users: Users, position: Offset, now: Nanos) -> Self {
        Self {
            is_whole: true,
            generation: GENERATION,
            kind,
            users,
            has_passed_cuts: false,
            origin: Origin {
                begins_at: Some(BEGINNING),
                ..Origin::default()
            },
            gap: None,
            members: Vec::new(),
            ledger: LedgerEntry {
                time: since_1970(now),
                open: position..position,
                ..LedgerEntry::default()
            },
        }
    }

    /// Gives a restored group those of its `jobs` that a log has which ends at `end`.
    pub(super) fn restore_jobs(&mut self, jobs: &UnfinishedJobs, end: Offset) {
        self.ledger.open.end = jobs.end.min(end);
        self.ledger.replacements = Vec::from([Replacement {
            range: self.ledger.open.clone(),
            runs: jobs.runs.iter().filter_map(|run| run.stored_below(end)).collect(),
        }]);
        let ranges = Vec::from_iter(jobs.scheduled.iter().filter_map(|range| range.stored_below(end)));
        if !ranges.is_empty() {
            self.ledger.schedule = Some(ScheduleChanges {
                follows: Offset::ZERO,
                replaced: Vec::from([self.ledger.open.clone()]),
                ranges,
            });
        }
    }
}
