//! One group in one shard: the parts that all groups have, and its kind of delivery. This file has its life and its timers.

mod dispatch;
mod membership;
mod redrive;
mod repair;
mod session;

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{Offset, SlowPolicy, SubscriptionName};

use super::{
    GroupConfig, GroupRefusal, GroupReport, OrderReport, RetryReport,
    backlog::{Backlog, CountedJobs},
    clocks::Clocks,
    consumer::Consumer,
    context::Context,
    header::{Header, Origin},
    kind::{Kind, Order, Requests},
    ledger::{ALL_OFFSETS, Run, State},
    queue::Queue,
    records::PartlyFailedBatch,
    timer::Timer,
    users::Users,
};
use crate::cursor::{CursorId, Delivery};
pub use redrive::{NotRedriven, Redrive};
pub(crate) use repair::Job;
pub use repair::{FoundJob, Repair};
pub(crate) use session::Session;
pub use session::{Choice, Demand, Taken, TakenJobs};

/// A group of a memory stream is deleted after this time without members.
const MAX_IDLE: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug)]
pub(crate) struct Group {
    queue: Queue,
    kind: Kind,
    /// See [`Groups::first_shards`](super::Groups::first_shards).
    first_shards: Option<u32>,
    /// Where the group has begun in this incarnation of the shard. `None` once the loss of a former one was reported.
    began_at: Option<Offset>,
    created_at: Duration,
    /// When the last member has gone.
    idle_since: Duration,
}

impl Group {
    pub(super) fn create(header: Header, start: Offset, now: Duration) -> Self {
        let kind = Kind::new(header.config().kind);
        let mut queue = Queue::new(header, start, Timer::new(now));
        queue.ledger.storage_mut().mark_due();
        Self {
            queue,
            kind,
            first_shards: None,
            began_at: Some(start),
            created_at: now,
            idle_since: now,
        }
    }

    /// A group to which recovery has not applied an entry yet.
    pub(super) fn recovered(config: GroupConfig) -> Self {
        let header = Header::new(config, Users::default(), Origin::default());
        Self {
            queue: Queue::new(header, Offset::ZERO, Timer::default()),
            kind: Kind::new(config.kind),
            first_shards: None,
            began_at: None,
            created_at: Duration::ZERO,
            idle_since: Duration::ZERO,
        }
    }

    pub(super) const fn queue(&self) -> &Queue {
        &self.queue
    }

    pub(super) const fn queue_mut(&mut self) -> &mut Queue {
        &mut self.queue
    }

    pub(super) const fn config(&self) -> &GroupConfig {
        self.queue.header.config()
    }

    /// The offset below which all records are acknowledged.
    pub(super) fn position(&self) -> Offset {
        self.queue.ledger.position()
    }

    pub(super) const fn created_at(&self) -> Duration {
        self.created_at
    }

    pub(super) const fn first_shards(&self) -> Option<u32> {
        self.first_shards
    }

    pub(super) const fn kind(&self) -> &Kind {
        &self.kind
    }

    /// `None` unless the group is ordered.
    pub(super) const fn order(&self) -> Option<&Order> {
        self.kind.order()
    }

    /// The operations of one member.
    pub(crate) const fn session<'a>(&'a mut self, consumer: &'a Consumer) -> Session<'a> {
        Session::new(&mut self.queue, &mut self.kind, consumer)
    }

    /// Runs an operation of a requester. `None` unless the members are responders.
    pub(crate) fn with_requests<T>(
        &mut self,
        operation: impl FnOnce(&mut Requests, &mut Queue) -> T,
    ) -> Option<T> {
        Some(operation(self.kind.requests_mut()?, &mut self.queue))
    }

    /// Dispatches all that can be, and wakes the members whose status has changed.
    pub(crate) fn dispatch(&mut self, context: &mut Context<'_>) {
        dispatch::dispatch(&mut self.queue, &mut self.kind, context);
    }

    /// The policy, window and start of the cursor that has to be attached, if the group is on a memory stream and has none.
    pub(crate) fn missing_cursor(&self) -> Option<(SlowPolicy, u64, Offset)> {
        if self.queue.records.is_attached() {
            return None;
        }
        let (policy, bytes) = self.config().window?;
        Some((policy, bytes, self.queue.ledger.next()))
    }

    /// Takes the cursor that [`Self::missing_cursor`] has asked for.
    pub(crate) const fn attach(&mut self, cursor: CursorId) {
        self.queue.records.attach(cursor, self.queue.ledger.next());
    }

    /// Runs the timers up to `now`. The caller dispatches afterwards.
    pub(super) fn advance(&mut self, now: Duration, clocks: Clocks, context: &mut Context<'_>) {
        let queue = &mut self.queue;
        if queue.timer.is_recovered() {
            queue.ledger.continue_delays(now, clocks.wall_at(now));
            queue.members.await_return(now);
        }
        queue.timer.advance(now, clocks);
        let now = queue.timer.now();
        // Postponements end by the wall clock and not by the timer, because the two clocks drift apart.
        let until_due = queue.ledger.end_postponements(queue.timer.wall());
        if now < queue.timer.ends_at() {
            return;
        }
        self.expire_sessions(context);
        let queue = &mut self.queue;
        let requests = self.kind.expire_requests(queue);
        let delays = queue.ledger.end_delays(now).min(now.saturating_add(until_due));
        queue
            .timer
            .restart(requests.min(delays).min(queue.members.next_expiry()));
        queue.set_timer_for_schedule();
    }

    /// Dispatches, and frees the memory that is no longer needed.
    pub(super) fn tick(&mut self, context: &mut Context<'_>) {
        if let Some(holder) = self.kind.tidy_sent_records(&mut self.queue, context) {
            self.close_connection(holder, context);
        }
        self.dispatch(context);
        let has_work = !self.queue.members.is_empty() && self.queue.unfinished(context.tail()).due > 0;
        self.queue.progress.tick(self.queue.timer.now(), has_work);
        self.queue.tidy();
        self.queue
            .records
            .compact(&self.queue.ledger, self.kind.sent_to());
    }

    /// Whether it is the group of a memory stream, and has had no members for too long.
    pub(super) fn is_abandoned(&self, now: Duration) -> bool {
        !self.queue.header.has_log() && self.queue.members.is_empty() && now >= self.idle_since + MAX_IDLE
    }

    /// Makes `offset` the group's position, and forgets all attempts.
    pub(super) fn reset(
        &mut self,
        offset: Offset,
        origin: Origin,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        // A former leader's member may come back, and the acks that it sends again would leave records out of the replay.
        if self.queue.members.any(|member| !member.is_leaving()) {
            return Err(GroupRefusal::HasMembers);
        }
        self.close(context);
        self.began_at = None;
        self.queue.header.reset(origin);
        self.queue.ledger.reset(offset);
        self.queue.last_errors.forget(ALL_OFFSETS);
        self.queue.backlog = Backlog::default();
        self.queue.members.clear();
        self.kind.reset();
        Ok(())
    }

    /// Wakes the members of a group that is deleted or reset, and detaches its cursor.
    pub(super) fn close(&mut self, context: &mut Context<'_>) {
        self.queue.members.wake_all_by(Duration::ZERO, context);
        self.queue.records.detach(context);
    }

    /// The log ends at `end` now.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.queue.ledger.truncate(end);
        self.queue.last_errors.forget(end..ALL_OFFSETS.end);
        self.queue.backlog = Backlog::default();
        self.queue.members.truncate(end);
        self.kind.forget_checked_times();
    }

    /// See [`GroupAccess::note_error`](crate::GroupAccess::note_error).
    pub(crate) fn note_error(&mut self, offset: Offset, reason: &str) {
        let queue = &mut self.queue;
        if let Some(run) = queue.runs().at(offset) {
            let is_throttled = queue.limits.is_throttled();
            queue.last_errors.note(offset, run.losses, reason, is_throttled);
        }
    }

    /// See [`GroupAccess::add_counted_jobs`](crate::GroupAccess::add_counted_jobs).
    pub(crate) fn add_counted_jobs(&mut self, jobs: CountedJobs) {
        let (next, now) = (self.queue.ledger.next(), self.queue.timer.wall_millis());
        if self.order().is_some() && jobs.end() <= next {
            self.queue.backlog.add_dispatched(jobs, now);
        } else {
            self.queue.backlog.add(jobs, now);
        }
    }

    /// Bytes of memory, without those of kept batches.
    pub(super) fn bytes(&self) -> u64 {
        self.queue.bytes() + self.kind.bytes()
    }

    /// Drops kept batches until `bytes` are freed, and returns how many were.
    pub(super) fn release_memory(&mut self, bytes: u64) -> u64 {
        if bytes == 0 {
            return 0;
        }
        // An isolated record that a member is fetching stays. Otherwise that member's task would read it from the log again and again.
        let is_fetched = self
            .queue
            .members
            .connections()
            .any(|connection| connection.open_fetch().is_some());
        let fetched = self.kind.fetchable(&self.queue).filter(|_| is_fetched);
        self.queue
            .release_memory(bytes, fetched.map(|(range, _)| range.start))
    }

    /// See [`GroupAccess::take_partly_failed`](crate::GroupAccess::take_partly_failed).
    pub(super) fn take_partly_failed(&mut self) -> Vec<PartlyFailedBatch> {
        let queue = &mut self.queue;
        queue
            .records
            .take_partly_failed(true, &queue.ledger, self.kind.sent_to())
    }

    /// The offsets below the shard's `first` one that the group has neither dispatched nor in memory. A cursor keeps all its records.
    pub(super) fn overtaken(&self, first: Offset) -> Option<Range<Offset>> {
        if self.queue.records.is_attached() || !self.kind.needs_old_records() {
            return None;
        }
        let mut needed = self.queue.ledger.next();
        while let Some(Delivery::Batch { to, .. }) = self.queue.records.find(needed) {
            needed = *to;
        }
        (needed < first).then_some(needed..first)
    }

    pub(super) fn report(&self, name: &SubscriptionName, tail: Offset) -> GroupReport {
        let queue = &self.queue;
        let runs = queue.runs();
        let present = queue.members.iter().filter(|(_, member)| member.is_present());
        let all = runs.within(ALL_OFFSETS).map(|(_, run)| run);
        let open = all.filter(|run| !matches!(run.state, State::Postponed(_)));
        let unacknowledged = runs.records() - runs.later_records();
        let unfinished = queue.unfinished(tail);
        GroupReport {
            name: name.clone(),
            kind: self.config().kind,
            users: queue.header.users(),
            generation: self.config().generation,
            members: present.map(|(id, _)| id).collect(),
            position: self.position().min(tail),
            next: queue.ledger.next().min(tail),
            lag: unfinished.due,
            postponed: unfinished.later,
            unacknowledged,
            retries: RetryReport {
                highest_attempt: open.map(Run::attempt).max().unwrap_or(0),
                redeliveries: queue.redeliveries(),
            },
            order: OrderReport {
                stuck_key: self.order().and_then(|order| order.stuck_key(queue, tail)),
                awaited_ancestor: self.order().and_then(Order::awaited_ancestor),
            },
        }
    }
}
