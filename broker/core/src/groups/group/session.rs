//! What one member does in its group. This file has its frames apart from settlements.

mod hosted;
mod isolated;
mod poll;
mod settle;

use felix_wire::{
    BeginJob, MemberCredit, MemberOptions, Offset, Outcome, Reply, Settlement, ShardId, StuckKey,
};

use super::dispatch::dispatch;
use crate::effect::{Answer, Effect};
use crate::groups::{
    GroupRefusal,
    consumer::Consumer,
    context::Context,
    kind::Kind,
    ledger::ALL_OFFSETS,
    members::{Claims, Connection},
    queue::Queue,
};
pub use hosted::{Choice, Demand, Taken, TakenJobs};

/// A group as one member uses it, during one operation.
pub(crate) struct Session<'a> {
    queue: &'a mut Queue,
    kind: &'a mut Kind,
    consumer: &'a Consumer,
}

impl<'a> Session<'a> {
    pub(super) const fn new(queue: &'a mut Queue, kind: &'a mut Kind, consumer: &'a Consumer) -> Self {
        Self {
            queue,
            kind,
            consumer,
        }
    }

    /// Fails unless this is the member's current QUIC stream.
    fn connection(&mut self) -> Result<&mut Connection, GroupRefusal> {
        self.queue.connection(self.consumer)
    }

    /// A frame of the member has arrived.
    pub(crate) fn heartbeat(&mut self) -> Result<(), GroupRefusal> {
        self.connection()?;
        if let Some(member) = self.queue.members.get_mut(self.consumer.member) {
            member.renew_session(&mut self.queue.timer);
        }
        Ok(())
    }

    /// Finishes the handling of a frame: dispatches, and wakes the member's task if it has to poll earlier than it planned.
    pub(crate) fn after_frame(&mut self, context: &mut Context<'_>) {
        dispatch(self.queue, self.kind, context);
        let status = self.kind.status(self.queue, context.stable_offset());
        let is_stored = self.queue.ledger.storage().is_stored(context.tail());
        if let Some(connection) = self.queue.members.connection_mut(self.consumer.member) {
            connection.wake_after_frame(status, is_stored, self.queue.timer.ends_at(), context);
        }
    }

    /// Sets the member's credit. The first one ends its claims.
    pub(crate) fn set_credit(
        &mut self,
        credit: MemberCredit,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let has_ended_claims = self.queue.member(self.consumer)?.set_credit(credit);
        if has_ended_claims {
            let id = self.consumer.member;
            self.queue
                .ledger
                .release(id, ALL_OFFSETS, |hold| hold.is_unclaimed);
            self.kind.rebalance(self.queue, context);
        }
        Ok(())
    }

    /// Releases all that the member holds.
    pub(crate) fn leave(&mut self, context: &mut Context<'_>) -> Result<(), GroupRefusal> {
        let connection = self.connection()?;
        connection.set_credit(MemberCredit::default());
        if connection.status_mut().await_deferred_postponements() {
            self.queue.ledger.storage_mut().begin_turn();
        }
        self.kind.recall_unsent(self.queue, self.consumer.member);
        self.queue
            .ledger
            .release(self.consumer.member, ALL_OFFSETS, |_| true);
        self.queue.member(self.consumer)?.leave(context);
        self.queue.ledger.storage_mut().mark_due();
        self.kind.rebalance(self.queue, context);
        Ok(())
    }

    /// Only an ordered group has options.
    pub(crate) fn set_options(
        &mut self,
        options: MemberOptions,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let Some(order) = self.kind.order_mut() else {
            return Ok(());
        };
        order.set_options(self.queue, self.consumer, options, context)
    }

    /// From now on, the loss of the member counts for this isolated record.
    pub(crate) fn begin_job(&mut self, job: BeginJob) -> Result<(), GroupRefusal> {
        if job.offset >= self.kind.standing(self.consumer.member).sent_to {
            return Err(GroupRefusal::NotDelivered(job.offset));
        }
        self.connection()?.answer_begin_job(job);
        self.queue
            .ledger
            .change_holds(job.offset..job.offset.plus(1), |run, hold| {
                run.held_by(hold.member, run.goes_alone()).state
            });
        Ok(())
    }

    /// See [`GroupAccess::note_failure`](crate::GroupAccess::note_failure).
    pub(crate) fn note_failure(&mut self, offset: Offset, reason: &str) -> Result<(), GroupRefusal> {
        let is_stale = self.connection()?.claims() == Some(Claims::Stale);
        if !is_stale && self.queue.runs().at(offset).is_some() {
            let is_throttled = self.queue.limits.is_throttled();
            // The nack sets the job's losses to 0, also if it is still to come.
            self.queue.last_errors.note(offset, 0, reason, is_throttled);
        }
        Ok(())
    }

    pub(crate) fn set_stuck_key(&mut self, stuck: StuckKey) -> Result<(), GroupRefusal> {
        self.connection()?.set_stuck_key(stuck);
        Ok(())
    }

    /// See [`GroupAccess::wait_for_ancestors`](crate::GroupAccess::wait_for_ancestors).
    pub(crate) fn wait_for_ancestors(&mut self, from: ShardId) -> Result<Option<ShardId>, GroupRefusal> {
        let Some(order) = self.kind.order_mut() else {
            return Ok(None);
        };
        order.wait_for_ancestors(self.queue, self.consumer, from)
    }

    /// See [`GroupAccess::end_wait_for_ancestors`](crate::GroupAccess::end_wait_for_ancestors).
    pub(crate) fn end_wait_for_ancestors(&mut self) -> Result<(), GroupRefusal> {
        // A reset removes all members, so an answer from before it ends no later wait.
        self.connection()?;
        self.queue.header.pass_cuts();
        if let Some(order) = self.kind.order_mut() {
            order.end_wait_for_ancestors(self.queue);
        }
        Ok(())
    }

    /// Acknowledges a request, and passes the reply on if its requester waits for it.
    pub(crate) fn reply(&mut self, reply: Reply, context: &mut Context<'_>) -> Result<(), GroupRefusal> {
        let offset = reply.offset;
        let is_stale = self.connection()?.claims() == Some(Claims::Stale);
        let is_open = !is_stale && self.queue.runs().at(offset).is_some();
        let requests = self.kind.requests_mut();
        let requester = requests
            .filter(|requests| !is_open || requests.is_request(offset))
            .ok_or(GroupRefusal::NotARequest(offset))?
            .requester_of(offset);
        let ack = Settlement {
            outcome: Outcome::Ack,
            from: offset,
            count: 1,
            delay_ms: None,
        };
        self.settle(&[ack], context.tail())?;
        if let Some(requests) = self.kind.requests_mut() {
            requests.time_reply(offset, self.queue.timer.now());
        }
        if is_open && let Some(requester) = requester {
            let answer = Answer::Reply(reply);
            context.effects.push(Effect::Answer { requester, answer });
        }
        Ok(())
    }
}
