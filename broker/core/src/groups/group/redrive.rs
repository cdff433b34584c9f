//! Hands records back to a group that has acknowledged them, usually when they became dead letters.
//!
//! That former ack may arrive again, from a member that resumes. So a redriven record is only acknowledged by the member that holds
//! it, and not while that member resumes.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{MemberId, Offset};

use crate::groups::{
    GroupRefusal, MemoryPressure,
    group::{Context, Group},
    ledger::runs::{Run, State},
};

/// Records that a group is to get again.
#[derive(Clone, Copy, Debug)]
pub struct Redrive<'a> {
    /// Their offsets.
    pub offsets: &'a [Offset],
    /// The first offset that the shard's log can deliver. A memory stream ignores it.
    pub first_in_log: Offset,
    /// See [`MemberProgress::postponed_pressure`](crate::groups::MemberProgress::postponed_pressure).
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

const REDRIVEN: Run = Run {
    state: State::Due,
    is_redriven: true,
    ..Run::NEW
};

impl Group {
    /// See [`GroupAccess::redrive`](crate::GroupAccess::redrive).
    pub(crate) fn redrive(
        &mut self,
        redrive: Redrive<'_>,
        context: &mut Context<'_>,
    ) -> Result<NotRedriven, GroupRefusal> {
        if !self.is_ordered() {
            self.check_shared()?;
        }
        let first = if self.has_log() {
            redrive.first_in_log
        } else {
            context.history.earliest().offset
        };
        let mut left = NotRedriven::default();
        for &offset in redrive.offsets {
            if !(first..context.tail()).contains(&offset) {
                left.gone.push(offset);
            } else if self.take_back(offset, redrive.postponed_pressure) {
                self.storage.reset();
            } else {
                left.busy.push(offset);
            }
        }
        self.dispatch(context);
        Ok(left)
    }

    /// Makes a record due, without failures. Returns false if that is not possible now.
    fn take_back(&mut self, offset: Offset, pressure: MemoryPressure) -> bool {
        let range = offset..offset.plus(1);
        let known = self.runs.within(range.clone()).next().map(|(_, run)| run);
        // An ordered group has to accept every claim, or two members would work on one key. So the former job must have ended.
        // After a failover, the job of an earlier redrive may still run too, and its ack would end this one.
        if self.is_ordered() && known.is_some_and(|run| !run.is_redriven || self.awaits_claims()) {
            return false;
        }
        let state = match known.map(|run| run.state) {
            Some(state @ (State::Postponed(_) | State::Due)) => state,
            Some(State::Held(_)) => return false,
            // A new leader may not have got the former ack yet. That ack would then apply to a redriven record from `next` on.
            _ if offset >= self.next || self.has_too_many_postponed(pressure) => return false,
            Some(State::Ready | State::Delayed(_)) | None => State::Due,
        };
        if known.is_some() {
            self.runs.update(range, |_| Some(REDRIVEN.with(state)));
            return true;
        }
        // The batch that is kept for its neighbours may have been cut.
        self.records.forget(offset);
        self.runs.insert(range, REDRIVEN);
        self.search.forget_checks();
        self.drop_acknowledged_batches(Offset(offset.0.saturating_sub(1))..offset.plus(2));
        true
    }

    /// Applies an ack, except to the redriven records that `holder` does not hold.
    pub(crate) fn acknowledge_around_redriven(&mut self, range: Range<Offset>, holder: Option<MemberId>) {
        let is_held = |run: &Run| holder.is_some_and(|member| run.hold_of(member).is_some());
        let runs = self.runs.within(range.clone());
        let spared = Vec::from_iter(runs.filter(|(_, run)| run.is_redriven && !is_held(run)));
        let mut from = range.start;
        for (part, _) in spared {
            self.acknowledge(from..part.start);
            from = part.end;
        }
        self.acknowledge(from..range.end);
    }
}
