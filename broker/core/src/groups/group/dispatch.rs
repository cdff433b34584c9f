//! Decides which member gets which records. Dispatch runs after each change, puts runs into the outboxes of members with credit, and
//! wakes only those members. Their tasks cut the records out of the batches, outside of the shard's lock.

use core::{ops::Range, time::Duration};

use felix_wire::{Batch, Gap, GroupStatus, Lost, MemberId, Offset};

use crate::cursor::Delivery;
use crate::groups::{
    CRITICAL_LIMIT, MAX_UNACKNOWLEDGED, MemoryPressure, THROTTLED_LIMIT,
    group::{Context, Group},
    ledger::runs::{Run, State},
    output::Dispatched,
};

/// Records are not split into smaller shares than this for evenness alone, because each share costs a wake-up and a frame.
const MIN_SHARE: u64 = 32;
/// A member that had no credit when it was its turn may catch up on this many records later.
const MAX_CATCH_UP: u64 = MAX_UNACKNOWLEDGED;

impl Group {
    /// Dispatches all that can be, and wakes the members whose status has changed.
    pub(crate) fn dispatch(&mut self, context: &mut Context<'_>) {
        if self.members.is_empty() {
            return;
        }
        let timer = self.timer;
        self.records.wanted = None;
        self.search.begin_dispatch();
        self.check_postponed_limit();
        self.load_due_records(context);
        if self.is_ordered() {
            self.grant_key_order(context);
            self.prepare_handover(context);
        }
        if let Some(holder) = self.key_order_holder() {
            self.dispatch_with_key_order(holder, context);
        } else if self.candidate(Offset::ZERO, context.stable_offset()).is_some() && self.may_dispatch() {
            self.dispatch_candidates(context);
        }
        self.sort_postponed_runs(context);
        self.check_postponed_limit();
        self.set_timer_for_schedule();
        if self.search.has_to_pause() {
            self.timer = Duration::ZERO;
        }
        if self.timer < timer {
            for member in self.members.values_mut() {
                member.wake_by(self.timer, context);
            }
        }
        let status = self.status(context.stable_offset());
        self.requests.load.is_overloaded &= status.backlog > 0;
        let flags = (status.backlog > 0, status.isolated > 0);
        if core::mem::replace(&mut self.announced, flags) != flags {
            for member in self.members.values_mut() {
                if let Some(connection) = &member.connection {
                    member.wake_by(connection.status_due_at(status), context);
                }
            }
        }
    }

    /// Whether all former members have made their claims, and an ordered group waits neither for another shard nor for an ack.
    pub(crate) fn may_dispatch(&self) -> bool {
        !(self.awaits_claims()
            || self.awaits_ancestors()
            || (self.is_ordered() && self.runs.held_records() > 0))
    }

    pub(crate) fn awaits_claims(&self) -> bool {
        self.members.values().any(|member| member.is_awaited)
    }

    /// The next offsets to dispatch: those that are ready again, or else new ones. In an ordered group they are the first ones from
    /// `after` on, and there are none while those wait for something else.
    fn candidate(&self, after: Offset, stable: Offset) -> Option<(Range<Offset>, Run)> {
        let again = if self.is_ordered() {
            self.runs.first_from(after)
        } else {
            self.runs.first_available()
        };
        match again {
            Some((range, run)) => (run.is_available() && !run.is_isolated()).then_some((range, run)),
            None => (self.next < stable).then_some((self.next..stable, Run::NEW)),
        }
    }

    /// How many more records may be in progress. Ready ones do not count, so redeliveries go out at the limit too.
    pub(crate) fn capacity(&self) -> u64 {
        // The lowest record of an ordered group must not wait for its successors.
        let least = u64::from(self.is_ordered() && self.runs.held_records() == 0);
        MAX_UNACKNOWLEDGED
            .saturating_sub(self.runs.records_in_progress())
            .max(least)
    }

    fn dispatch_candidates(&mut self, context: &mut Context<'_>) {
        let stable = context.stable_offset();
        let share = self.share(stable);
        // An ordered group fills the outbox of one member, in the order of the offsets.
        let mut owner = None;
        let mut after = Offset::ZERO;
        while let Some((range, run)) = self.candidate(after, stable) {
            if self.skip(range.clone(), context) || self.shed(range.clone(), run, context) {
                continue;
            }
            let is_new = range.start >= self.next;
            if self.capacity() == 0
                || (is_new && self.takes_no_new_records())
                || (run.state == State::Due && !self.is_ordered() && self.takes_no_due_records())
            {
                return;
            }
            let Some(id) = self.next_member(owner, run) else {
                return;
            };
            let Some(found) = self.fetch(range.start, context) else {
                if self.records.wanted.is_none() || !self.search.has_next_read {
                    self.request_read(range.start, context);
                }
                return;
            };
            let given = match found {
                Delivery::Batch { to, batch, .. } => {
                    let end = match self.check_times(range.start..range.end.min(to), run, &batch) {
                        Some(end) => end.min(range.start.plus(share.min(self.capacity()))),
                        None if self.search.has_to_pause() => return,
                        None => continue,
                    };
                    if self.delay_if_paused(range.start..end, run) {
                        continue;
                    }
                    self.give_records(id, range.start..end, run, batch)
                }
                Delivery::Gap(gap) => self.give_gap(id, range, gap),
            };
            if let Some(given) = given {
                after = given.end;
                self.hold(given, run.held_by(id, false));
                if let Some(member) = self.members.get_mut(&id) {
                    member.wake(context);
                }
            }
            owner = self.is_ordered().then_some(id);
            if run.state == State::Due {
                self.load_due_records(context);
            }
        }
    }

    pub(crate) fn takes_no_new_records(&self) -> bool {
        self.takes_no_due_records() || self.exceeds_postponed_limit() || self.is_held_up_by_early_record()
    }

    const fn takes_no_due_records(&self) -> bool {
        match self.control_pressure {
            MemoryPressure::Low => false,
            MemoryPressure::High => self.runs.active_records() >= THROTTLED_LIMIT as u64,
            MemoryPressure::Critical => self.runs.active_records() >= CRITICAL_LIMIT,
            MemoryPressure::Exhausted => self.runs.active_records() > 0,
        }
    }

    /// The most records that a member gets in one turn.
    pub(crate) fn share(&self, stable: Offset) -> u64 {
        match self.control_pressure {
            MemoryPressure::Low => {}
            MemoryPressure::High => return MIN_SHARE,
            MemoryPressure::Critical => return CRITICAL_LIMIT,
            MemoryPressure::Exhausted => return 1,
        }
        if self.is_ordered() {
            return MAX_UNACKNOWLEDGED;
        }
        let waiting = self.runs.ready_records() + self.runs.due_records() + self.next.distance_to(stable);
        if waiting <= MIN_SHARE {
            return MIN_SHARE;
        }
        let members = self
            .members
            .values()
            .filter(|member| member.has_capacity())
            .count();
        MIN_SHARE.max(waiting.min(self.capacity()).div_ceil(members.max(1) as u64))
    }

    /// Acknowledges the start of `range` if no member has to see it: a control batch, or requests that nobody waits for.
    pub(crate) fn skip(&mut self, range: Range<Offset>, context: &mut Context<'_>) -> bool {
        let end = if self.has_log() {
            self.end_of_empty_offsets(range.start, context)
        } else {
            self.requests.end_of_abandoned(range.start)
        };
        let Some(end) = end.map(|end| end.min(range.end)) else {
            return false;
        };
        self.records.skip_to(end, context);
        self.acknowledge(range.start..end);
        true
    }

    fn next_member(&self, only: Option<MemberId>, run: Run) -> Option<MemberId> {
        let able = self.members.iter().filter(|(_, member)| member.has_capacity());
        // Members often die together, and their sessions expire one by one. So records that have had a loss avoid silent members, or
        // that one event would count as several losses.
        let able = able.filter(|(_, member)| run.losses == 0 || !member.is_overdue(self.now()));
        let able = able.filter(|(id, member)| !member.has_key_order() && !self.awaits_acks_of_others(**id));
        let allowed = able.filter(|(id, _)| only.is_none_or(|only| only == **id));
        allowed.min_by_key(|(_, member)| member.turn).map(|(id, _)| *id)
    }

    /// Only the log has this offset. All members that could get it are woken, because the task of one may be blocked in a write.
    pub(crate) fn request_read(&mut self, from: Offset, context: &mut Context<'_>) {
        self.records.wanted = Some(from);
        if !self.records.is_being_read() {
            let able = self.members.values_mut().filter(|member| member.has_capacity());
            able.for_each(|member| member.wake(context));
        }
    }

    /// Puts as much of `range` into a member's outbox as its credit allows, and returns that part. `None` if the outbox is full.
    pub(crate) fn give_records(
        &mut self,
        id: MemberId,
        range: Range<Offset>,
        run: Run,
        batch: Batch,
    ) -> Option<Range<Offset>> {
        let member = self.members.get_mut(&id)?;
        let connection = member.connection.as_mut()?;
        if !connection.outbox.reserve(batch.plain_len()) {
            return None;
        }
        let left = connection.credit_left();
        let record_bytes = Dispatched::record_bytes(&batch);
        let allowed = left.records.min(left.bytes.div_ceil(record_bytes));
        let records = range.start.distance_to(range.end).min(allowed);
        let range = range.start..range.start.plus(records);
        connection.used.records += records;
        connection.used.bytes += records * record_bytes;
        connection.outbox.jobs.push(Dispatched {
            range: range.clone(),
            attempt: run.attempt(),
            was_lost: run.losses > 0,
            expires_at: self.requests.expiry_of(range.start),
            batch,
        });
        self.turn = self.turn.max(member.turn);
        member.turn = member.turn.max(self.turn.saturating_sub(MAX_CATCH_UP)) + records;
        self.redeliveries += if run == Run::NEW || run.state == State::Due {
            0
        } else {
            records
        };
        self.time_requests(range.clone());
        Some(range)
    }

    /// Like [`Self::give_records`], for the part of a gap that lies in `range`.
    pub(crate) fn give_gap(&mut self, id: MemberId, range: Range<Offset>, gap: Gap) -> Option<Range<Offset>> {
        let outbox = &mut self.members.get_mut(&id)?.connection.as_mut()?.outbox;
        if !outbox.reserve_for_gap() {
            return None;
        }
        let from = range.start;
        let to = gap.to.map_or(range.end, |to| to.min(range.end));
        let is_whole = (gap.from, gap.to) == (from, Some(to));
        outbox.gap = Some(Gap {
            from,
            to: Some(to),
            reason: gap.reason,
            lost: if is_whole || gap.lost == Lost::Unknown {
                gap.lost
            } else {
                Lost::AtMost(from.distance_to(to))
            },
        });
        Some(from..to)
    }

    /// Records that offsets were dispatched, new ones or those of one run.
    pub(crate) fn hold(&mut self, range: Range<Offset>, run: Run) {
        assert!(
            range.start <= self.next,
            "a group skips no offset when it dispatches"
        );
        self.keep_order(run);
        if range.start >= self.next {
            self.next = range.end;
            self.runs.insert(range, run);
        } else {
            self.runs.update(range, |_| Some(run));
        }
    }

    /// The isolated records that could be fetched now, if there are any: the first run of them.
    pub(crate) fn fetchable(&self) -> Option<(Range<Offset>, Run)> {
        let (range, run) = self.runs.first_isolated()?;
        let is_next = !self.is_ordered() || range.start == self.position();
        (is_next && self.may_dispatch()).then_some((range, run))
    }

    /// The backlog and the number of isolated records, which are the same for all members.
    pub(crate) fn status(&self, stable: Offset) -> GroupStatus {
        let saturated = |records| u32::try_from(records).unwrap_or(u32::MAX);
        let isolated = match self.fetchable() {
            Some(_) if self.is_ordered() => 1,
            Some(_) => self.runs.isolated_records(),
            None => 0,
        };
        GroupStatus {
            stored: 0,
            backlog: saturated(self.backlog(stable)),
            isolated: saturated(isolated),
        }
    }

    /// The number of records that wait only for credit, or for the acks of held records.
    fn backlog(&self, stable: Offset) -> u64 {
        let due = if self.takes_no_due_records() {
            0
        } else {
            let is_schedule_due = self
                .schedule
                .first_time()
                .is_some_and(|time| time <= self.wall_millis());
            self.runs.due_records() + u64::from(is_schedule_due)
        };
        let ready = self.runs.ready_records() + due;
        let failed = self.runs.records_in_progress() - self.runs.held_records();
        let is_held_up = if self.sent_to > Offset::ZERO {
            self.capacity() == 0
        } else if self.is_ordered() {
            failed > 0 && self.candidate(Offset::ZERO, stable).is_none()
        } else {
            failed >= MAX_UNACKNOWLEDGED
        };
        let new = if self.takes_no_new_records() {
            0
        } else {
            self.next.distance_to(stable)
        };
        if ready + new == 0 || is_held_up || self.awaits_claims() || self.awaits_ancestors() {
            return 0;
        }
        ready + new
    }
}
