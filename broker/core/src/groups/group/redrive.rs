//! Hands records back to a group that has acknowledged them, usually when they became dead letters.
//!
//! That former ack may arrive again, from a member that resumes. So a redriven record is only acknowledged by the member that holds
//! it, and not while that member resumes.

use alloc::vec::Vec;

use felix_wire::Offset;

use super::Group;
use crate::groups::{
    GroupRefusal, context::Context, ledger::State, limits::postponed_limit, output::MemoryPressure,
};

/// Records that a group is to get again.
#[derive(Clone, Copy, Debug)]
pub struct Redrive<'a> {
    /// Their offsets.
    pub offsets: &'a [Offset],
    /// The first offset that the shard's log can deliver. A memory stream ignores it.
    pub first_in_log: Offset,
    /// See [`MemberProgress::postponed_pressure`](crate::MemberProgress::postponed_pressure).
    pub postponed_pressure: MemoryPressure,
}

/// The offsets of a [`Redrive`] that the group has not taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotRedriven {
    /// The shard does not have their records.
    pub gone: Vec<Offset>,
    /// The group may take them later. An ack for them may be on its way, or too many records wait already.
    pub busy: Vec<Offset>,
}

impl Group {
    /// See [`GroupAccess::redrive`](crate::GroupAccess::redrive).
    pub(crate) fn redrive(
        &mut self,
        redrive: Redrive<'_>,
        context: &mut Context<'_>,
    ) -> Result<NotRedriven, GroupRefusal> {
        self.kind.check_redrive()?;
        let first = if self.queue.header.has_log() {
            redrive.first_in_log
        } else {
            context.history.earliest().offset
        };
        let mut left = NotRedriven::default();
        let mut taken = Vec::new();
        for &offset in redrive.offsets {
            if !(first..context.tail()).contains(&offset) {
                left.gone.push(offset);
            } else if self.may_take_back(offset, redrive.postponed_pressure) {
                self.take_back(offset);
                taken.push(offset);
            } else {
                left.busy.push(offset);
            }
        }
        self.queue.keep_from_ring(taken, context);
        self.dispatch(context);
        Ok(left)
    }

    fn may_take_back(&self, offset: Offset, pressure: MemoryPressure) -> bool {
        let runs = self.queue.runs();
        let known = runs.at(offset);
        if known.is_some_and(|run| !self.kind.may_redrive(&self.queue, run)) {
            return false;
        }
        match known.map(|run| run.state) {
            Some(State::Postponed(_) | State::Due) => true,
            Some(State::Held(_)) => false,
            // A new leader may not have got the former ack yet. That ack would then apply to a redriven record from `next` on.
            Some(State::Ready | State::Delayed(_)) | None => {
                offset < self.queue.ledger.next() && runs.postponed_records() < postponed_limit(pressure)
            }
        }
    }

    fn take_back(&mut self, offset: Offset) {
        let was_acknowledged = self.queue.runs().at(offset).is_none();
        self.queue.ledger.redrive(offset);
        if was_acknowledged {
            // The batch that is kept for its neighbours may have been cut.
            self.queue.records.forget(offset);
            self.kind.forget_checked_times();
            self.queue
                .drop_acknowledged_batches(Offset(offset.0.saturating_sub(1))..offset.plus(2));
        }
    }
}
