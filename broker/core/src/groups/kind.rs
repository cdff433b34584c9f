//! The kinds of delivery. Each has its own state and its own way to dispatch, and this file alone tells them apart.

mod order;
mod requests;
mod shared;

use core::{ops::Range, time::Duration};

use felix_wire::{Assignment, GroupKind, GroupStatus, JoinGroup, MemberId, Offset};

use super::{GroupRefusal, MAX_UNACKNOWLEDGED, RANGE_BYTES, context::Context, ledger::Run, queue::Queue};
use crate::shard::ShardConfig;
pub(crate) use order::Order;
pub use order::StuckKeyReport;
pub(crate) use requests::Requests;
use shared::Shared;

#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Shared(Shared),
    Ordered(Order),
    Responders(Requests),
}

/// How the settlements of one member count. The default holds where the order does not matter.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Standing {
    /// No claim and no ack may be ignored, because two members would work on one key, or an ack would count without the earlier ones.
    pub(crate) needs_all_settlements: bool,
    /// Its acks count only for the records that it holds, because another member has got records since. That one may have handled an
    /// older record after this member's.
    pub(crate) is_superseded: bool,
    /// With key order, it has got the unacknowledged records below this offset, and keeps them.
    pub(crate) sent_to: Offset,
    /// It may still have jobs below this offset, because acks were undone.
    pub(crate) former_next: Offset,
}

impl Kind {
    pub(crate) fn new(kind: GroupKind) -> Self {
        match kind {
            GroupKind::Shared => Self::Shared(Shared::new()),
            GroupKind::Ordered => Self::Ordered(Order::default()),
            GroupKind::Responders => Self::Responders(Requests::default()),
        }
    }

    /// For what only an ordered group can be asked.
    pub(crate) const fn order(&self) -> Option<&Order> {
        match self {
            Self::Ordered(order) => Some(order),
            Self::Shared(_) | Self::Responders(_) => None,
        }
    }

    pub(crate) const fn order_mut(&mut self) -> Option<&mut Order> {
        match self {
            Self::Ordered(order) => Some(order),
            Self::Shared(_) | Self::Responders(_) => None,
        }
    }

    /// For what only responders can be asked.
    pub(crate) const fn requests_mut(&mut self) -> Option<&mut Requests> {
        match self {
            Self::Responders(requests) => Some(requests),
            Self::Shared(_) | Self::Ordered(_) => None,
        }
    }

    /// The group begins again.
    pub(crate) fn reset(&mut self) {
        match self {
            Self::Shared(shared) => *shared = Shared::new(),
            Self::Ordered(order) => order.reset(),
            Self::Responders(requests) => *requests = Requests::default(),
        }
    }

    /// Puts all that can be dispatched into the outboxes of the members.
    pub(crate) fn dispatch(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        match self {
            Self::Shared(shared) => shared.dispatch(queue, context),
            Self::Ordered(order) => order.dispatch(queue, context),
            Self::Responders(requests) => requests.dispatch(queue, context),
        }
    }

    /// A dispatch has left this status.
    pub(crate) const fn after_dispatch(&mut self, status: GroupStatus) {
        if let Self::Responders(requests) = self {
            requests.note_backlog(status.backlog);
        }
    }

    /// The backlog and the number of isolated records, which are the same for all members.
    pub(crate) fn status(&self, queue: &Queue, stable: Offset) -> GroupStatus {
        let saturated = |records| u32::try_from(records).unwrap_or(u32::MAX);
        let isolated = match (self.fetchable(queue), self) {
            (None, _) => 0,
            (Some(_), Self::Ordered(_)) => 1,
            (Some(_), Self::Shared(_) | Self::Responders(_)) => queue.runs().isolated_records(),
        };
        GroupStatus {
            stored: 0,
            backlog: saturated(self.backlog(queue, stable)),
            isolated: saturated(isolated),
        }
    }

    /// The number of records that wait only for credit, or for the acks of held records.
    fn backlog(&self, queue: &Queue, stable: Offset) -> u64 {
        let has_too_many_failed = queue.failed_records() >= MAX_UNACKNOWLEDGED;
        let is_held_up = match self {
            Self::Shared(_) | Self::Responders(_) => has_too_many_failed,
            Self::Ordered(order) => order.is_held_up(queue, stable),
        };
        let mut waiting = queue.runs().ready_records();
        if queue.takes_due_records() {
            let first_time = queue.ledger.schedule().first_time();
            let is_schedule_due = first_time.is_some_and(|time| time <= queue.timer.wall_millis());
            waiting += queue.runs().due_records() + u64::from(is_schedule_due);
        }
        if self.takes_new_records(queue) {
            waiting += queue.ledger.next().distance_to(stable);
        }
        if waiting == 0 || is_held_up || queue.members.await_claims() {
            return 0;
        }
        waiting
    }

    /// Whether neither memory nor the limit of postponed records keeps new records back.
    pub(crate) fn takes_new_records(&self, queue: &Queue) -> bool {
        match self {
            Self::Shared(shared) => shared.takes_new_records(queue),
            Self::Ordered(_) | Self::Responders(_) => queue.takes_new_records(),
        }
    }

    /// Whether only retries can go out, also while some of them are held. An ordered group reports its stuck key instead.
    pub(crate) fn is_full_of_failures(&self, queue: &Queue) -> bool {
        match self {
            Self::Shared(_) => {
                let retried = queue.runs().retried_records();
                // While memory is short, the limit is lower.
                let are_all_retried = retried >= queue.runs().active_records().max(1);
                retried >= MAX_UNACKNOWLEDGED || (are_all_retried && !queue.takes_due_records())
            }
            Self::Ordered(_) | Self::Responders(_) => false,
        }
    }

    /// The isolated records that could be fetched now, if there are any: the first run of them.
    pub(crate) fn fetchable(&self, queue: &Queue) -> Option<(Range<Offset>, Run)> {
        let (range, run) = queue.runs().first_isolated()?;
        let may_go = match self {
            Self::Ordered(order) => range.start == queue.ledger.position() && order.may_begin_round(queue),
            Self::Shared(_) | Self::Responders(_) => !queue.members.await_claims(),
        };
        may_go.then_some((range, run))
    }

    /// Whether this member may fetch isolated records.
    pub(crate) fn may_fetch(&self, queue: &Queue, id: MemberId) -> bool {
        match self {
            Self::Ordered(order) => queue
                .members
                .get(id)
                .is_some_and(|member| order.takes_rounds(id, member)),
            Self::Shared(_) | Self::Responders(_) => true,
        }
    }

    /// Acknowledges the start of `range` if no member has to see it. Returns whether it did.
    pub(crate) fn skip(
        &mut self,
        queue: &mut Queue,
        range: Range<Offset>,
        context: &mut Context<'_>,
    ) -> bool {
        match self {
            Self::Responders(requests) => requests.skip(queue, range, context),
            Self::Shared(_) | Self::Ordered(_) => queue.skip_empty_offsets(range, context),
        }
    }

    /// Lets a member hold isolated records that it has fetched.
    pub(crate) fn hold_fetched(&mut self, queue: &mut Queue, id: MemberId, range: Range<Offset>, run: Run) {
        if let Self::Ordered(order) = self {
            order.pass_to(queue, id);
        }
        queue.ledger.hold(range, run.held_by(id, false));
    }

    /// Acknowledges the offsets of `range`, and frees what was kept for them.
    pub(crate) fn acknowledge(&mut self, queue: &mut Queue, range: Range<Offset>) {
        match self {
            Self::Responders(requests) => requests.acknowledge(queue, range),
            Self::Shared(_) | Self::Ordered(_) => queue.acknowledge(range),
        }
    }

    /// Releases the records and gaps that were dispatched to the member, but not yet written to it.
    pub(crate) fn recall_unsent(&mut self, queue: &mut Queue, id: MemberId) {
        if let Self::Ordered(order) = self {
            order.recall(queue, id);
        }
        queue.recall_unsent(id);
    }

    pub(crate) fn standing(&self, id: MemberId) -> Standing {
        match self {
            Self::Ordered(order) => Standing {
                needs_all_settlements: true,
                is_superseded: order.is_superseded(id),
                sent_to: order.sent_to_member(id),
                former_next: order.former_next(),
            },
            Self::Shared(_) | Self::Responders(_) => Standing::default(),
        }
    }

    /// A settlement of this member has acknowledged records.
    pub(crate) const fn note_acks_of(&mut self, id: MemberId) {
        if let Self::Ordered(order) = self {
            order.note_acks_of(id);
        }
    }

    /// Fails unless the group may postpone records.
    pub(crate) const fn check_postpone(&self) -> Result<(), GroupRefusal> {
        match self {
            Self::Shared(_) => Ok(()),
            Self::Ordered(_) => Err(GroupRefusal::NotShared(GroupKind::Ordered)),
            Self::Responders(_) => Err(GroupRefusal::NotShared(GroupKind::Responders)),
        }
    }

    /// Fails unless the group may take records back.
    pub(crate) const fn check_redrive(&self) -> Result<(), GroupRefusal> {
        match self {
            Self::Shared(_) | Self::Ordered(_) => Ok(()),
            Self::Responders(_) => Err(GroupRefusal::NotShared(GroupKind::Responders)),
        }
    }

    /// Whether a record may be redriven although it is unacknowledged, as `run`.
    pub(crate) fn may_redrive(&self, queue: &Queue, run: Run) -> bool {
        match self {
            // An ordered group has to accept every claim, or two members would work on one key. So the former job must have ended.
            // After a failover, the job of an earlier redrive may still run too, and its ack would end this one.
            Self::Ordered(_) => run.is_redriven && !queue.members.await_claims(),
            Self::Shared(_) | Self::Responders(_) => true,
        }
    }

    /// Whether records that the shard has lost are a loss for the group. Old requests have no requester any more.
    pub(crate) const fn needs_old_records(&self) -> bool {
        match self {
            Self::Shared(_) | Self::Ordered(_) => true,
            Self::Responders(_) => false,
        }
    }

    /// Records have got a run without being dispatched, so they may be early.
    pub(crate) fn forget_checked_times(&mut self) {
        if let Self::Shared(shared) = self {
            shared.forget_checks();
        }
    }

    /// Whether the headers of these offsets are about to be read.
    pub(crate) fn is_searched_soon(&self, queue: &Queue, offsets: Range<Offset>) -> bool {
        match self {
            Self::Shared(shared) => shared.is_searched_soon(queue, offsets),
            Self::Ordered(_) | Self::Responders(_) => false,
        }
    }

    /// A member's task has read the log.
    pub(crate) const fn after_read(&mut self) {
        if let Self::Shared(shared) = self {
            shared.pass_next_read();
        }
    }

    /// When the request at `offset` expires; `None` unless a requester waits for it.
    pub(crate) fn expiry_of(&self, offset: Offset) -> Option<Duration> {
        match self {
            Self::Responders(requests) => requests.expiry_of(offset),
            Self::Shared(_) | Self::Ordered(_) => None,
        }
    }

    /// Abandons the requests that have expired. Returns when the next one does.
    pub(crate) fn expire_requests(&mut self, queue: &mut Queue) -> Duration {
        match self {
            Self::Responders(requests) => requests.expire(queue),
            Self::Shared(_) | Self::Ordered(_) => Duration::MAX,
        }
    }

    /// A member has joined. `shards` is the stream's number of shards.
    pub(crate) fn after_join(
        &mut self,
        queue: &mut Queue,
        join: &JoinGroup,
        was_present: bool,
        shard: &ShardConfig,
        shards: u32,
        context: &mut Context<'_>,
    ) {
        if let Self::Ordered(order) = self {
            let assignments = order.assignments_mut();
            assignments.begin(&mut queue.members, join.member, shard, shards);
            if !was_present {
                assignments.resume(&mut queue.members, join.member, &join.assigned, context);
            }
            assignments.rebalance(&mut queue.members, context);
        }
    }

    /// Members have gone, or have ended their claims.
    pub(crate) fn rebalance(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        if let Self::Ordered(order) = self {
            order.assignments_mut().rebalance(&mut queue.members, context);
        }
    }

    /// The member's assignment, if it has to be told.
    pub(crate) fn take_assignment(&mut self, queue: &mut Queue, id: MemberId) -> Option<Assignment> {
        self.order_mut()?.assignments_mut().take(&mut queue.members, id)
    }

    /// The offset below which a member has its own copies of the unacknowledged records.
    pub(crate) const fn sent_to(&self) -> Offset {
        match self {
            Self::Ordered(order) => order.sent_to(),
            Self::Shared(_) | Self::Responders(_) => Offset::ZERO,
        }
    }

    /// Drops the batches of which a member has its own copies. Returns that member if it has to join again.
    pub(crate) fn tidy_sent_records(&mut self, queue: &mut Queue, context: &Context<'_>) -> Option<MemberId> {
        self.order_mut()?.tidy_sent_records(queue, context)
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Responders(requests) => requests.len() as u64 * RANGE_BYTES,
            Self::Shared(_) | Self::Ordered(_) => 0,
        }
    }
}
