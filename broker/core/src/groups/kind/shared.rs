//! Delivery in a shared group: the members take turns, and a record waits until the time in its header `felix.deliver-at`.
//!
//! Dispatch reads the headers, and sets early records aside: into the ledger's schedule, or as postponed runs if the schedule is full
//! or a memory stream has only a few. Due records of the schedule become runs, a limited number at a time.

use alloc::vec::Vec;
use core::{iter, ops::Range, time::Duration};

use felix_wire::{Batch, Offset, deliver_at};

use crate::cursor::Delivery;
use crate::groups::{
    CRITICAL_LIMIT, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT,
    context::Context,
    ledger::{ALL_OFFSETS, Run, Scheduled, State, Step},
    output::MemoryPressure,
    queue::{MAX_RANGES, Queue},
};

/// The ranges that a schedule may have while memory for postponed records is short.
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
pub(crate) struct Shared {
    /// The records at these offsets that wait for a member are not early.
    checked: Range<Offset>,
    /// The next new record is early, and there was no room for it.
    is_held_up: bool,
    /// The postponed runs from this offset on may be scheduled records, which belong into the schedule. `None` if none is.
    unsorted_from: Option<Offset>,
    /// The schedule gets the next read of the log. It takes turns with dispatch, so that neither starves.
    has_next_read: bool,
    /// What is left of [`SEARCHED_BYTES`] in this dispatch.
    bytes_left: usize,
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

/// Whether early records go into the schedule. Ranges that are due cannot be joined, so there may be more than the limit.
fn uses_ranges(queue: &Queue) -> bool {
    // A range of a memory stream keeps whole batches, and all of its offsets become a gap if they are lost.
    let is_wanted = queue.header.has_log()
        || queue.runs().postponed_records() >= MAX_UNACKNOWLEDGED.min(queue.limits.postponed_limit());
    is_wanted && queue.ledger.schedule().len() < 2 * MAX_RANGES
}

/// How many new records may be set aside now.
fn room_for_early_records(queue: &Queue) -> usize {
    if uses_ranges(queue) {
        return usize::MAX;
    }
    let limit = queue.limits.postponed_limit();
    MAX_DUE.min(limit.saturating_sub(queue.runs().postponed_records()) as usize)
}

/// Replaces the runs of records by ranges of the schedule.
fn move_to_schedule(queue: &mut Queue, records: &[Scheduled]) {
    let (Some(first), Some(last)) = (records.first(), records.last()) else {
        return;
    };
    // Only what a memory stream has kept can be read again.
    let may_span = |offsets| queue.header.has_log() || queue.records.covers(offsets);
    queue
        .ledger
        .move_to_schedule(records, queue.timer.wall_millis(), may_span);
    queue.shrink_schedule(most_ranges(queue));
    queue.drop_acknowledged_batches(first.offset..last.offset.plus(1));
}

fn most_ranges(queue: &Queue) -> usize {
    match queue.limits.postponed_pressure() {
        MemoryPressure::Low => MAX_RANGES,
        MemoryPressure::High => FEW_RANGES,
        MemoryPressure::Critical | MemoryPressure::Exhausted => {
            ((queue.ledger.schedule().records() / LARGE_RANGE) as usize).clamp(FEWEST_RANGES, FEW_RANGES)
        }
    }
}

impl Shared {
    pub(super) fn new() -> Self {
        Self {
            unsorted_from: Some(Offset::ZERO),
            ..Self::default()
        }
    }

    pub(super) fn dispatch(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        self.bytes_left = SEARCHED_BYTES;
        self.load_due_records(queue, context);
        if queue.next_available(context.stable_offset()).is_some() && !queue.members.await_claims() {
            self.dispatch_available(queue, context);
        }
        self.sort_postponed_runs(queue, context);
        queue.set_timer_for_schedule();
        if self.has_to_pause() {
            queue.timer.end_at_once();
        }
    }

    fn dispatch_available(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        let stable = context.stable_offset();
        let share = queue.even_share(stable);
        while let Some((range, run)) = queue.next_available(stable) {
            if queue.skip_empty_offsets(range.clone(), context) {
                continue;
            }
            let is_new = range.start >= queue.ledger.next();
            if queue.capacity() == 0
                || (is_new && !self.takes_new_records(queue))
                || (run.state == State::Due && !queue.takes_due_records())
            {
                return;
            }
            let Some(id) = queue.next_member(run, |_, _| true) else {
                return;
            };
            let given = match queue.fetch(range.start, context) {
                None if queue.records.awaits_read() && self.has_next_read => return,
                None => return queue.request_read(range.start, context),
                Some(Delivery::Gap(gap)) => queue.members.give_gap(id, range, gap),
                Some(Delivery::Batch { to, batch, .. }) => {
                    let end = match self.check_times(queue, range.start..range.end.min(to), run, &batch) {
                        Some(end) => end.min(range.start.plus(share.min(queue.capacity()))),
                        None if self.has_to_pause() => return,
                        None => continue,
                    };
                    queue.give_records(id, range.start..end, run, batch, None)
                }
            };
            if let Some(given) = given {
                queue.hold(id, given, run, context);
            }
            if run.state == State::Due {
                self.load_due_records(queue, context);
            }
        }
    }

    /// New records also wait while the next one is early and cannot be set aside.
    pub(super) fn takes_new_records(&self, queue: &Queue) -> bool {
        queue.takes_new_records() && (!self.is_held_up || room_for_early_records(queue) > 0)
    }

    /// Whether the rest of the work is left to the next dispatch.
    const fn has_to_pause(&self) -> bool {
        self.bytes_left == 0
    }

    const fn count_searched(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    pub(super) fn forget_checks(&mut self) {
        self.checked = Range::default();
        self.is_held_up = false;
    }

    pub(super) const fn pass_next_read(&mut self) {
        self.has_next_read = !self.has_next_read;
    }

    /// Checks the times of offsets that are about to be dispatched, new ones or those of one run. Returns the end of those that may
    /// go, or `None` if the caller has to choose again.
    fn check_times(
        &mut self,
        queue: &mut Queue,
        offsets: Range<Offset>,
        run: Run,
        batch: &Batch,
    ) -> Option<Offset> {
        if run.failures > 0 {
            return Some(offsets.end);
        }
        if self.checked.contains(&offsets.start) {
            return Some(offsets.end.min(self.checked.end));
        }
        let is_new = offsets.start >= queue.ledger.next();
        let room = if is_new {
            room_for_early_records(queue)
        } else {
            usize::MAX
        };
        let now = queue.timer.wall_millis();
        let mut early = Vec::new();
        let mut end = offsets.end;
        for record in scheduled_in(batch, offsets.clone()) {
            // A due record that the schedule has must be dispatched from there, or it would be dispatched twice.
            if record.time <= now && !queue.ledger.schedule().has(record) {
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
        self.checked = offsets.start..end;
        if is_new {
            self.is_held_up = end == offsets.start;
        }
        let Some(last) = early.last() else {
            return (end > offsets.start).then_some(end);
        };
        queue.ledger.extend_to(last.offset.plus(1));
        self.count_searched(batch.len());
        if uses_ranges(queue) {
            move_to_schedule(queue, &early);
        } else {
            self.postpone_early(queue, &early);
        }
        None
    }

    fn postpone_early(&mut self, queue: &mut Queue, early: &[Scheduled]) {
        queue.ledger.postpone_early(early);
        for record in early {
            queue.timer.end_by_wall_time(Duration::from_millis(record.time));
            let unsorted_from = self.unsorted_from.get_or_insert(record.offset);
            *unsorted_from = record.offset.min(*unsorted_from);
        }
        // The next poll says whether these runs have made memory short.
        self.count_searched(early.len() * SEARCHED_BYTES / MAX_DUE);
    }

    /// Makes runs of the schedule's due records, and asks for the read of the log that this needs.
    fn load_due_records(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        if queue.ledger.schedule().is_empty() {
            return;
        }
        let now = queue.timer.wall_millis();
        let most = match queue.limits.postponed_pressure() {
            MemoryPressure::Low => MAX_DUE,
            MemoryPressure::High => THROTTLED_LIMIT,
            MemoryPressure::Critical | MemoryPressure::Exhausted => CRITICAL_LIMIT as usize,
        };
        while queue.runs().due_records() < most as u64 && !self.has_to_pause() {
            match queue.ledger.load_due(now, most) {
                None => return,
                Some(Step::Due(_, former_range)) => {
                    if !queue.header.has_log() {
                        queue.drop_acknowledged_batches(former_range);
                    }
                }
                Some(Step::Read(unread)) => {
                    if !self.search_range(queue, unread.clone(), context) {
                        return queue.request_read(unread.start, context);
                    }
                }
            }
        }
    }

    /// Reads the headers of the next batch of a due range. Returns false if only the log has it.
    fn search_range(&mut self, queue: &mut Queue, unread: Range<Offset>, context: &mut Context<'_>) -> bool {
        let now = queue.timer.wall_millis();
        if let Some(end) = queue.end_of_empty_offsets(unread.start, context) {
            queue
                .ledger
                .read_scheduled(iter::empty(), end.min(unread.end), now);
            return true;
        }
        match queue.fetch(unread.start, context) {
            None => return false,
            Some(Delivery::Batch { to, batch, .. }) => {
                let read = unread.start..to.min(unread.end);
                let records = scheduled_in(&batch, read.clone());
                let has_due = queue.ledger.read_scheduled(records, read.end, now);
                self.count_searched(batch.len());
                if !has_due && to <= unread.end {
                    queue.drop_acknowledged_batches(read);
                }
            }
            Some(Delivery::Gap(gap)) => {
                let end = gap.to.map_or(unread.end, |to| to.min(unread.end));
                if context.spares_scheduled_records(&gap, unread.start) {
                    queue.ledger.read_scheduled(iter::empty(), end, now);
                } else {
                    // It is unknown which of the lost records were still waiting, so the gap covers them all.
                    queue.ledger.unschedule(unread.start..end);
                    self.forget_checks();
                }
            }
        }
        true
    }

    /// Moves scheduled records from postponed runs into the schedule, which frees their memory. Such runs come from a time when the
    /// schedule was full, or from a release that stored none. It reads the log only when nothing else has to.
    fn sort_postponed_runs(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        while let Some(from) = self.unsorted_from
            && queue.header.has_log()
            && uses_ranges(queue)
            && !self.has_to_pause()
        {
            let start = queue
                .runs()
                .within(from..ALL_OFFSETS.end)
                .find_map(|(offsets, run)| may_be_scheduled(run).then_some(offsets.start));
            self.unsorted_from = start;
            let Some(start) = start else {
                return;
            };
            if let Some(end) = queue.end_of_empty_offsets(start, context) {
                self.unsorted_from = Some(end);
                continue;
            }
            self.unsorted_from = match queue.fetch(start, context) {
                None if queue.records.awaits_read() => return,
                None => return queue.request_read(start, context),
                Some(Delivery::Gap(gap)) => gap.to,
                Some(Delivery::Batch { to, batch, .. }) => {
                    let is_waiting = |record: &Scheduled| {
                        let mut own = queue.runs().within(record.offset..record.offset.plus(1));
                        record.time > queue.timer.wall_millis() && own.any(|(_, run)| may_be_scheduled(run))
                    };
                    let waiting = Vec::from_iter(scheduled_in(&batch, start..to).filter(is_waiting));
                    move_to_schedule(queue, &waiting);
                    self.count_searched(batch.len());
                    Some(to)
                }
            };
        }
    }

    /// Whether the headers of these offsets are about to be read.
    pub(super) fn is_searched_soon(&self, queue: &Queue, offsets: Range<Offset>) -> bool {
        let is_unsorted = |from: Offset| {
            let mut runs = queue.runs().within(offsets.start.max(from)..offsets.end);
            uses_ranges(queue) && runs.any(|(_, run)| may_be_scheduled(run))
        };
        let mut due = queue
            .ledger
            .schedule()
            .due_within(offsets.clone(), queue.timer.wall_millis());
        due.next().is_some() || self.unsorted_from.is_some_and(is_unsorted)
    }
}
