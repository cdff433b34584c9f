//! The parts that groups of all kinds have, and the steps that involve several of them. Each part guards its own state.

mod compacted;
mod memory;

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{Batch, MemberId, Offset, SubscriptionName};

use super::{
    GroupRefusal, MAX_UNACKNOWLEDGED,
    backlog::{Backlog, JobCounts},
    consumer::Consumer,
    context::Context,
    header::Header,
    last_errors::LastErrors,
    ledger::{Ledger, Run, Runs, State},
    limits::{Limits, MIN_SHARE},
    members::{Connection, Member, Members},
    output::Dispatched,
    progress::Progress,
    records::{Missed, Records},
    timer::Timer,
};
pub(crate) use memory::MAX_RANGES;

#[derive(Clone, Debug)]
pub(crate) struct Queue {
    pub(crate) header: Header,
    pub(crate) ledger: Ledger,
    pub(crate) members: Members,
    pub(crate) records: Records,
    pub(crate) limits: Limits,
    pub(crate) timer: Timer,
    pub(crate) last_errors: LastErrors,
    pub(crate) backlog: Backlog,
    pub(crate) progress: Progress,
    /// How many records this leader has dispatched again.
    redeliveries: u64,
}

impl Queue {
    pub(crate) fn new(header: Header, next: Offset, timer: Timer) -> Self {
        Self {
            ledger: Ledger::new(next, header.has_log()),
            header,
            members: Members::default(),
            records: Records::default(),
            limits: Limits::default(),
            timer,
            last_errors: LastErrors::default(),
            backlog: Backlog::default(),
            progress: Progress::default(),
            redeliveries: 0,
        }
    }

    pub(crate) const fn runs(&self) -> &Runs {
        self.ledger.runs()
    }

    /// Fails unless this is the member's current QUIC stream.
    pub(crate) fn member(&mut self, consumer: &Consumer) -> Result<&mut Member, GroupRefusal> {
        if consumer.generation != self.header.config().generation {
            return Err(GroupRefusal::Unknown);
        }
        self.members.connected(consumer)
    }

    /// Like [`Self::member`].
    pub(crate) fn connection(&mut self, consumer: &Consumer) -> Result<&mut Connection, GroupRefusal> {
        let connection = self.member(consumer)?.connection_mut();
        connection.ok_or(GroupRefusal::SessionExpired)
    }

    /// The records that were never dispatched, if there are any.
    pub(crate) fn new_records(&self, stable: Offset) -> Option<(Range<Offset>, Run)> {
        let next = self.ledger.next();
        (next < stable).then_some((next..stable, Run::NEW))
    }

    /// The next offsets to dispatch if the order does not matter: those that are ready again, or else new ones.
    pub(crate) fn next_available(&self, stable: Offset) -> Option<(Range<Offset>, Run)> {
        self.runs().first_available().or_else(|| self.new_records(stable))
    }

    /// How many more records may be in progress. Ready ones do not count, so redeliveries go out at the limit too.
    pub(crate) const fn capacity(&self) -> u64 {
        MAX_UNACKNOWLEDGED.saturating_sub(self.runs().records_in_progress())
    }

    /// The records that are delayed or isolated.
    pub(crate) const fn failed_records(&self) -> u64 {
        self.runs().records_in_progress() - self.runs().held_records()
    }

    /// The unfinished jobs below the shard's `tail`.
    pub(crate) fn unfinished(&self, tail: Offset) -> JobCounts {
        let (runs, schedule, now) = (self.runs(), self.ledger.schedule(), self.timer.wall_millis());
        let undispatched = self.backlog.count(self.ledger.next()..tail, now);
        let due = schedule.due_records(now);
        let dispatched = runs.records() - runs.later_records();
        let kept = self.kept_for_later();
        JobCounts {
            due: dispatched - kept + due + undispatched.due,
            later: kept + runs.later_records() + schedule.records().saturating_sub(due) + undispatched.later,
        }
    }

    /// The jobs that the member of an ordered group has got, and that are not due.
    pub(crate) fn kept_for_later(&self) -> u64 {
        let runs = self.runs();
        let Some((first, _)) = runs.first_from(Offset::ZERO) else {
            return 0;
        };
        let later = self
            .backlog
            .dispatched_for_later(first.start, self.timer.wall_millis());
        later.min(runs.records() - runs.later_records())
    }

    pub(crate) fn takes_new_records(&self) -> bool {
        self.limits.allow_new_records(self.runs())
    }

    pub(crate) const fn takes_due_records(&self) -> bool {
        self.limits.allow_due_records(self.runs())
    }

    /// The most records that a member gets in one turn, if all members share them.
    pub(crate) fn even_share(&self, stable: Offset) -> u64 {
        if let Some(share) = self.limits.throttled_share() {
            return share;
        }
        let runs = self.runs();
        let waiting = runs.ready_records() + runs.due_records() + self.ledger.next().distance_to(stable);
        if waiting <= MIN_SHARE {
            return MIN_SHARE;
        }
        let members = self.members.iter().filter(|(_, member)| member.has_capacity());
        MIN_SHARE.max(
            waiting
                .min(self.capacity())
                .div_ceil(members.count().max(1) as u64),
        )
    }

    /// The member whose turn it is, among those that `may_get` the records of `run`.
    pub(crate) fn next_member(
        &self,
        run: Run,
        may_get: impl Fn(MemberId, &Member) -> bool,
    ) -> Option<MemberId> {
        // Members often die together, and their sessions expire one by one. So records that have had a loss avoid silent members, or
        // that one event would count as several losses.
        self.members.next_in_turn(|id, member| {
            (run.losses == 0 || !member.is_overdue(self.timer.now())) && may_get(id, member)
        })
    }

    /// Acknowledges the start of `range` if the log has no record there. Returns whether it did.
    pub(crate) fn skip_empty_offsets(&mut self, range: Range<Offset>, context: &mut Context<'_>) -> bool {
        if !self.header.has_log() {
            return false;
        }
        let Some(end) = self.end_of_empty_offsets(range.start, context) else {
            return false;
        };
        self.skip(range.start..end.min(range.end), context);
        true
    }

    /// Acknowledges offsets that no member has to see.
    pub(crate) fn skip(&mut self, range: Range<Offset>, context: &mut Context<'_>) {
        self.records.skip_to(range.end, context);
        self.acknowledge(range);
    }

    /// Only the log has this offset. All members that could get it are woken, because the task of one may be blocked in a write.
    pub(crate) fn request_read(&mut self, from: Offset, context: &mut Context<'_>) {
        self.records.request_read(from);
        if !self.records.is_being_read() {
            let able = self
                .members
                .iter_mut()
                .filter(|(_, member)| member.has_capacity());
            able.for_each(|(_, member)| member.wake(context));
        }
    }

    /// Puts as much of `range` into a member's outbox as its credit allows, and returns that part. `None` if the outbox is full.
    pub(crate) fn give_records(
        &mut self,
        id: MemberId,
        range: Range<Offset>,
        run: Run,
        batch: Batch,
        expires_at: Option<Duration>,
    ) -> Option<Range<Offset>> {
        let jobs = Dispatched {
            range,
            attempt: run.attempt(),
            was_lost: run.losses > 0,
            expires_at,
            batch,
        };
        let given = self.members.give_records(id, jobs)?;
        if run != Run::NEW && run.state != State::Due {
            self.count_redeliveries(given.start.distance_to(given.end));
        }
        Some(given)
    }

    /// Lets a member hold the offsets that it was given, and wakes it.
    pub(crate) fn hold(&mut self, id: MemberId, given: Range<Offset>, run: Run, context: &mut Context<'_>) {
        self.ledger.hold(given, run.held_by(id, false));
        self.members.wake(id, context);
    }

    /// Acknowledges the offsets of `range`, and frees what was kept for them.
    pub(crate) fn acknowledge(&mut self, range: Range<Offset>) {
        let unacknowledged = self.runs().records();
        self.ledger.acknowledge(range.clone());
        self.progress
            .count_finished(unacknowledged - self.runs().records());
        self.last_errors.forget(range.clone());
        self.drop_acknowledged_batches(range);
    }

    /// Releases the records and gaps that were dispatched to the member, but not yet written to it.
    pub(crate) fn recall_unsent(&mut self, id: MemberId) {
        let Some(connection) = self.members.connection_mut(id) else {
            return;
        };
        for range in connection.recall_unsent() {
            self.ledger.release(id, range, |_| true);
        }
    }

    /// Treats the records that a member holds at these offsets as if it had been lost with them.
    pub(crate) fn lose(&mut self, id: MemberId, offsets: Range<Offset>) {
        if self.ledger.lose(id, offsets, self.timer.now()) {
            // A record that has failed by this loss has a new delay.
            self.timer.end_at_once();
        }
    }

    /// Makes the timer end when the schedule's first record comes due. One that is due already waits for something else.
    pub(crate) fn set_timer_for_schedule(&mut self) {
        if let Some(time) = self.ledger.schedule().first_time()
            && time > self.timer.wall_millis()
        {
            self.timer.end_by_wall_time(Duration::from_millis(time));
        }
    }

    /// Adds what the group has missed since the last call to `out`.
    pub(crate) fn take_missed(
        &mut self,
        name: &SubscriptionName,
        context: &Context<'_>,
        out: &mut Vec<Missed>,
    ) {
        self.records.take_missed(name, self.header.policy(), context, out);
    }

    pub(crate) const fn redeliveries(&self) -> u64 {
        self.redeliveries
    }

    pub(crate) const fn count_redeliveries(&mut self, records: u64) {
        self.redeliveries += records;
    }
}
