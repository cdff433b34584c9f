//! What the broker does with one job, whoever holds it: for its dead letter, or because an operator asks for it.

use core::{ops::Range, time::Duration};

use felix_wire::{Batch, Generation, JobChanged, MemberId, Offset};

use super::Group;
use crate::cursor::Delivery;
use crate::groups::{
    context::Context,
    ledger::{Run, State},
};

/// An unacknowledged record as the broker has found it. A repair misses the record once it was redriven or its group was created again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundJob {
    /// Its offset.
    pub offset: Offset,
    /// How often it had failed.
    pub failures: u32,
    generation: Generation,
}

/// A change of a job that does not come from its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Acknowledges it.
    Finish,
    /// Ends its delay or its postponement. It misses a job that is in progress.
    RetryNow,
    /// Shortens its delay to the group's backoff.
    RetryAfterBackoff,
    /// The shard no longer has the record, so a member has to get a gap for it.
    ReportLoss,
}

/// One offset of a group, during one operation.
pub(crate) struct Job<'a> {
    group: &'a mut Group,
    offset: Offset,
}

impl<'a> Job<'a> {
    pub(crate) const fn new(group: &'a mut Group, offset: Offset) -> Self {
        Self { group, offset }
    }

    fn run(&self) -> Option<Run> {
        self.group.queue.runs().at(self.offset)
    }

    fn range(&self) -> Range<Offset> {
        self.offset..self.offset.plus(1)
    }

    /// `None` unless the record was dispatched, and is not acknowledged.
    pub(crate) fn find(&self) -> Option<FoundJob> {
        Some(FoundJob {
            offset: self.offset,
            failures: self.run()?.failures,
            generation: self.group.config().generation,
        })
    }

    /// Whether this is still the job that was found.
    pub(crate) fn is(&self, found: FoundJob) -> bool {
        self.find()
            .is_some_and(|now| now.generation == found.generation && now.failures >= found.failures)
    }

    /// The record's batch, if the group has that in memory.
    pub(crate) fn kept_batch(&self) -> Option<Batch> {
        match self.group.queue.records.find(self.offset)? {
            Delivery::Batch { batch, .. } => Some(batch.clone()),
            Delivery::Gap(_) => None,
        }
    }

    /// Returns false if the repair has missed the job.
    pub(crate) fn repair(&mut self, repair: Repair, context: &mut Context<'_>) -> bool {
        let Some(run) = self.run() else {
            return false;
        };
        let is_done = match repair {
            Repair::Finish => {
                self.finish(run, context);
                self.group.queue.backlog.forget_dispatched();
                true
            }
            Repair::RetryNow => self.retry(run, Duration::ZERO, context),
            Repair::RetryAfterBackoff => {
                let delay = self.group.queue.ledger.backoff().after(run.failures);
                self.retry(run, delay, context)
            }
            Repair::ReportLoss => {
                let is_done = self.retry(run, Duration::ZERO, context);
                // Such a member has a copy of its own, and would reject that for ever.
                if let Some(holder) = self.holder_with_key_order(run) {
                    self.group.close_connection(holder, context);
                }
                is_done
            }
        };
        self.group.dispatch(context);
        is_done
    }

    fn finish(&mut self, run: Run, context: &mut Context<'_>) {
        let range = self.range();
        self.group.kind.acknowledge(&mut self.group.queue, range);
        if let State::Held(hold) = run.state {
            self.tell(hold.member, None, context);
        }
    }

    fn retry(&mut self, run: Run, delay: Duration, context: &mut Context<'_>) -> bool {
        let now = self.group.queue.timer.now();
        if let State::Held(hold) = run.state {
            // Only a member with key order holds a job during its delay.
            if hold.retries_at() <= now {
                return false;
            }
            let delay_ms = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
            self.tell(hold.member, Some(delay_ms), context);
        }
        let range = self.range();
        let queue = &mut self.group.queue;
        queue.ledger.shorten_delay(range, delay, now);
        queue.timer.end_by(now + delay);
        true
    }

    fn holder_with_key_order(&self, run: Run) -> Option<MemberId> {
        let State::Held(hold) = run.state else {
            return None;
        };
        (self.offset < self.group.kind.standing(hold.member).sent_to).then_some(hold.member)
    }

    /// A member without a connection learns it when it resumes.
    fn tell(&mut self, member: MemberId, retries_in_ms: Option<u32>, context: &mut Context<'_>) {
        let members = &mut self.group.queue.members;
        if let Some(connection) = members.connection_mut(member) {
            connection.tell_change(JobChanged {
                offset: self.offset,
                retries_in_ms,
            });
            members.wake(member, context);
        }
    }
}
