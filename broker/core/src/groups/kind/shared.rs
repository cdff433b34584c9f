//! Keeps the records of a shared group from its members until the time in their header `felix.deliver-at`.
//!
//! Dispatch reads the headers, and sets early records aside: into the [schedule](crate::groups::schedule), or as postponed runs if the schedule
//! is full or a memory stream has only a few. Due records of the schedule become runs, a limited number at a time.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{Batch, GroupKind, Offset, deliver_at};

use crate::cursor::Delivery;
use crate::groups::group::{Context, Group, TIMER_RESOLUTION};
use crate::groups::ledger::runs::{ALL_OFFSETS, Run, State};
use crate::groups::ledger::schedule::{Scheduled, Step};
use crate::groups::{CRITICAL_LIMIT, MAX_UNACKNOWLEDGED, MemoryPressure, THROTTLED_LIMIT};

/// Beyond this number of ranges, neighbours are joined.
pub(crate) const MAX_RANGES: usize = 1024;
/// The same while memory for postponed records is short.
const FEW_RANGES: usize = 128;
/// Under critical pressure a schedule may have this many ranges, or one for each [`LARGE_RANGE`] of its records.
const FEWEST_RANGES: usize = 8;
/// Ranges are never split again, and those with more records than this would take too long to read.
const LARGE_RANGE: u64 = 8192;
/// Records leave the schedule only while fewer than this are due. It also limits the postponed runs that one dispatch makes.
const MAX_DUE: usize = 1024;
/// One dispatch searches batches of about this many bytes, because the shard is locked meanwhile.
const SEARCHED_BYTES: usize = 1 << 20;

/// How far a group has read the headers of its records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    /// The records at these offsets that wait for a member are not early.
    pub(crate) checked: Range<Offset>,
    /// The next new record is early, and there was no room for it.
    is_held_up: bool,
    /// The postponed runs from this offset on may be scheduled records, which belong into the schedule. `None` if none is.
    unsorted_from: Option<Offset>,
    /// The schedule gets the next read of the log. It takes turns with dispatch, so that neither starves.
    pub(crate) has_next_read: bool,
    /// What is left of [`SEARCHED_BYTES`] in this dispatch.
    bytes_left: usize,
}

impl Search {
    pub(crate) fn new() -> Self {
        Self {
            unsorted_from: Some(Offset::ZERO),
            ..Self::default()
        }
    }

    pub(crate) const fn begin_dispatch(&mut self) {
        self.bytes_left = SEARCHED_BYTES;
    }

    /// Whether the rest of the work is left to the next dispatch.
    pub(crate) const fn has_to_pause(&self) -> bool {
        self.bytes_left == 0
    }

    fn count(&mut self, batch: &Batch) {
        self.bytes_left = self.bytes_left.saturating_sub(batch.len());
    }

    pub(crate) fn forget_checks(&mut self) {
        self.checked = Range::default();
        self.is_held_up = false;
    }
}

/// The records at these offsets of a batch that have a time.
fn scheduled_in(batch: &Batch, offsets: Range<Offset>) -> impl Iterator<Item = Scheduled> {
    let base = batch.base_offset();
    // The format allows no scheduled record in a compressed batch.
    let records = batch.try_records().into_iter().flatten().map_while(Result::ok);
    let records = records.take_while(move |record| !batch.is_control() && record.offset(base) < offsets.end);
    records.filter_map(move |record| {
        let offset = record.offset(base);
        if offset < offsets.start {
            return None;
        }
        let time = deliver_at(record.headers)?.0 / 1_000_000;
        Some(Scheduled { time, offset })
    })
}

/// Whether a run may consist of scheduled records, which dispatch has postponed before any member got them.
const fn may_be_scheduled(run: Run) -> bool {
    matches!(run.state, State::Postponed(_)) && run.failures == 0
}

impl Group {
    /// The wall time in milliseconds.
    pub(crate) fn wall_millis(&self) -> u64 {
        u64::try_from(self.wall.as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether early records go into the schedule. Ranges that are due cannot be joined, so there may be more than the limit.
    fn uses_ranges(&self) -> bool {
        // A range of a memory stream keeps whole batches, and all of its offsets become a gap if they are lost.
        let is_wanted =
            self.has_log() || self.runs.postponed_records() >= MAX_UNACKNOWLEDGED.min(self.postponed_limit());
        is_wanted && self.schedule.len() < 2 * MAX_RANGES
    }

    /// How many new records may be set aside now.
    fn room_for_early_records(&self) -> usize {
        if self.uses_ranges() {
            return usize::MAX;
        }
        let room = self
            .postponed_limit()
            .saturating_sub(self.runs.postponed_records());
        MAX_DUE.min(room as usize)
    }

    /// Whether new records wait, because the next one is early and cannot be set aside.
    pub(crate) fn is_held_up_by_early_record(&self) -> bool {
        self.search.is_held_up && self.room_for_early_records() == 0
    }

    /// Checks the times of offsets that are about to be dispatched, new ones or those of one run. Returns the end of those that may
    /// go, or `None` if the caller has to choose again.
    pub(crate) fn check_times(&mut self, offsets: Range<Offset>, run: Run, batch: &Batch) -> Option<Offset> {
        if self.config.kind != GroupKind::Shared || run.failures > 0 {
            return Some(offsets.end);
        }
        if self.search.checked.contains(&offsets.start) {
            return Some(offsets.end.min(self.search.checked.end));
        }
        let is_new = offsets.start >= self.next;
        let room = if is_new {
            self.room_for_early_records()
        } else {
            usize::MAX
        };
        let now = self.wall_millis();
        let mut early = Vec::new();
        let mut end = offsets.end;
        for record in scheduled_in(batch, offsets.clone()) {
            // A due record that the schedule has must be dispatched from there, or it would be dispatched twice.
            if record.time <= now && !self.schedule.has(record) {
                continue;
            }
            // Each record between the early ones may become a run.
            let passed = offsets.start.distance_to(record.offset) - early.len() as u64;
            if passed >= THROTTLED_LIMIT as u64 || early.len() >= room {
                end = record.offset;
                break;
            }
            early.push(record);
        }
        self.search.checked = offsets.start..end;
        if is_new {
            self.search.is_held_up = end == offsets.start;
        }
        let Some(last) = early.last() else {
            return (end > offsets.start).then_some(end);
        };
        if is_new {
            self.runs.insert(self.next..last.offset.plus(1), Run::NEW);
            self.next = last.offset.plus(1);
        }
        self.search.count(batch);
        if self.uses_ranges() {
            self.move_to_schedule(&early);
        } else {
            self.postpone_early(&early);
        }
        None
    }

    fn postpone_early(&mut self, early: &[Scheduled]) {
        for record in early {
            let until = Duration::from_millis(record.time);
            self.runs.update(record.offset..record.offset.plus(1), |run| {
                Some(Run { losses: 0, ..run }.with(State::Postponed(until)))
            });
            self.set_timer_for(until);
            let unsorted_from = self.search.unsorted_from.get_or_insert(record.offset);
            *unsorted_from = record.offset.min(*unsorted_from);
        }
        // The next poll says whether these runs have made memory short.
        let share = early.len() * SEARCHED_BYTES / MAX_DUE;
        self.search.bytes_left = self.search.bytes_left.saturating_sub(share);
        // A crash may undo this, because the headers are then read again.
        self.store_failures();
    }

    /// Replaces the runs of records by ranges of the schedule.
    fn move_to_schedule(&mut self, records: &[Scheduled]) {
        let (Some(first), Some(last)) = (records.first(), records.last()) else {
            return;
        };
        for adjacent in records.chunk_by(|one, next| one.offset.plus(1) == next.offset) {
            let from = adjacent[0].offset;
            self.runs.update(from..from.plus(adjacent.len() as u64), |_| None);
        }
        let now = self.wall_millis();
        let has_log = self.has_log();
        // Only what a memory stream has kept can be read again.
        let may_span = |offsets| has_log || self.records.covers(offsets);
        self.schedule.add(records, now, may_span);
        self.shrink_schedule(self.most_ranges());
        self.storage.is_due = true;
        self.drop_acknowledged_batches(first.offset..last.offset.plus(1));
    }

    fn most_ranges(&self) -> usize {
        match self.postponed_pressure {
            MemoryPressure::Low => MAX_RANGES,
            MemoryPressure::High => FEW_RANGES,
            MemoryPressure::Critical | MemoryPressure::Exhausted => {
                ((self.schedule.records() / LARGE_RANGE) as usize).clamp(FEWEST_RANGES, FEW_RANGES)
            }
        }
    }

    fn shrink_schedule(&mut self, limit: usize) {
        let now = self.wall_millis();
        let has_log = self.has_log();
        let may_span = |offsets| has_log || self.records.covers(offsets);
        self.schedule.shrink_to(limit, now, may_span);
    }

    /// Joins the ranges that were cut or due when the limit was reached, and drops the batches that were only read for their headers.
    pub(crate) fn tidy_schedule(&mut self) {
        self.shrink_schedule(MAX_RANGES);
        if self.has_log() {
            self.drop_acknowledged_batches(ALL_OFFSETS);
        }
    }

    /// Makes runs of the schedule's due records, and asks for the read of the log that this needs.
    pub(crate) fn load_due_records(&mut self, context: &mut Context<'_>) {
        if self.schedule.is_empty() {
            return;
        }
        let now = self.wall_millis();
        let most = match self.postponed_pressure {
            MemoryPressure::Low => MAX_DUE,
            MemoryPressure::High => THROTTLED_LIMIT,
            MemoryPressure::Critical | MemoryPressure::Exhausted => CRITICAL_LIMIT as usize,
        };
        while self.runs.due_records() < most as u64 && !self.search.has_to_pause() {
            match self.schedule.step(now, most) {
                None => return,
                Some(Step::Due(records, former_range)) => {
                    for offset in records {
                        self.add_runs(offset..offset.plus(1), State::Due);
                    }
                    if !self.has_log() {
                        self.drop_acknowledged_batches(former_range);
                    }
                }
                Some(Step::Read(unread)) => {
                    if !self.search_range(unread.clone(), context) {
                        return self.request_read(unread.start, context);
                    }
                }
            }
        }
    }

    /// Reads the headers of the next batch of a due range. Returns false if only the log has it.
    fn search_range(&mut self, unread: Range<Offset>, context: &mut Context<'_>) -> bool {
        let now = self.wall_millis();
        if let Some(end) = self.end_of_empty_offsets(unread.start, context) {
            self.schedule.read(core::iter::empty(), end.min(unread.end), now);
            return true;
        }
        match self.fetch(unread.start, context) {
            None => return false,
            Some(Delivery::Batch { to, batch, .. }) => {
                let read = unread.start..to.min(unread.end);
                let records = scheduled_in(&batch, read.clone());
                let has_due = self.schedule.read(records, read.end, now);
                self.search.count(&batch);
                if !has_due && to <= unread.end {
                    self.drop_acknowledged_batches(read);
                }
            }
            Some(Delivery::Gap(gap)) => {
                let end = gap.to.map_or(unread.end, |to| to.min(unread.end));
                if context.spares_scheduled_records(&gap, unread.start) {
                    self.schedule.read(core::iter::empty(), end, now);
                } else {
                    // It is unknown which of the lost records were still waiting, so the gap covers them all.
                    self.unschedule(unread.start..end);
                }
            }
        }
        true
    }

    /// Takes the offsets that a resuming member names out of the due ranges. The former leader may have dispatched them since its last
    /// entry.
    pub(crate) fn unschedule_claims(&mut self, offsets: Range<Offset>) {
        for due in Vec::from_iter(self.schedule.due_within(offsets, self.wall_millis())) {
            self.unschedule(due);
        }
    }

    fn unschedule(&mut self, offsets: Range<Offset>) {
        self.schedule.cut(offsets.clone());
        self.add_runs(offsets, State::Ready);
        self.search.forget_checks();
    }

    /// Gives those of the offsets a run that have none.
    fn add_runs(&mut self, offsets: Range<Offset>, state: State) {
        let known = Vec::from_iter(self.runs.within(offsets.clone()).map(|(known, _)| known));
        let mut from = offsets.start;
        let end = offsets.end..offsets.end;
        for known in known.into_iter().chain([end]) {
            self.runs.insert(from..known.start, Run::NEW.with(state));
            self.runs.changes.require(from..known.start);
            from = known.end;
        }
    }

    /// Moves scheduled records from postponed runs into the schedule, which frees their memory. Such runs come from a time when the
    /// schedule was full, or from a release that stored none. It reads the log only when nothing else has to.
    pub(crate) fn sort_postponed_runs(&mut self, context: &mut Context<'_>) {
        while let Some(from) = self.search.unsorted_from
            && self.has_log()
            && self.uses_ranges()
            && !self.search.has_to_pause()
        {
            let start = self
                .runs
                .within(from..ALL_OFFSETS.end)
                .find_map(|(offsets, run)| may_be_scheduled(run).then_some(offsets.start));
            self.search.unsorted_from = start;
            let Some(start) = start else {
                return;
            };
            if let Some(end) = self.end_of_empty_offsets(start, context) {
                self.search.unsorted_from = Some(end);
                continue;
            }
            self.search.unsorted_from = match self.fetch(start, context) {
                None if self.records.wanted.is_some() => return,
                None => return self.request_read(start, context),
                Some(Delivery::Gap(gap)) => gap.to,
                Some(Delivery::Batch { to, batch, .. }) => {
                    let is_waiting = |record: &Scheduled| {
                        let mut own = self.runs.within(record.offset..record.offset.plus(1));
                        record.time > self.wall_millis() && own.any(|(_, run)| may_be_scheduled(run))
                    };
                    let waiting = Vec::from_iter(scheduled_in(&batch, start..to).filter(is_waiting));
                    self.move_to_schedule(&waiting);
                    self.search.count(&batch);
                    Some(to)
                }
            };
        }
    }

    /// Whether the headers of these offsets are about to be read.
    pub(crate) fn is_searched_soon(&self, offsets: Range<Offset>) -> bool {
        let is_unsorted = |from: Offset| {
            let mut runs = self.runs.within(offsets.start.max(from)..offsets.end);
            self.uses_ranges() && runs.any(|(_, run)| may_be_scheduled(run))
        };
        let mut due = self.schedule.due_within(offsets.clone(), self.wall_millis());
        due.next().is_some() || self.search.unsorted_from.is_some_and(is_unsorted)
    }

    /// Makes the timer end when the schedule's first record comes due. One that is due already waits for something else.
    pub(crate) fn set_timer_for_schedule(&mut self) {
        if let Some(time) = self.schedule.first_time()
            && time > self.wall_millis()
        {
            self.set_timer_for(Duration::from_millis(time));
        }
    }

    fn set_timer_for(&mut self, wall: Duration) {
        let wait = wall.saturating_sub(self.wall).max(TIMER_RESOLUTION);
        self.timer = self.timer.min(self.now().saturating_add(wait));
    }
}
