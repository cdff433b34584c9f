//! Keeps the order of an ordered group when acks come late: whenever a record is handled again, so are all after it. In a shard
//! that a growth has added, the group also waits for the older records of its keys.

pub(crate) mod assignment;
pub(crate) mod handover;
pub(crate) mod key_order;

use alloc::vec::Vec;

use felix_wire::{MemberId, ShardId};

use crate::groups::{
    Consumer, GroupRefusal,
    group::Group,
    ledger::runs::{ALL_OFFSETS, Run, State},
    members::member::Member,
};

/// Whether a group waits for the ancestors of its shard. Only the end of the wait is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AncestorWait {
    NotBegun,
    /// It has reached the cuts of all ancestors before this one.
    Waiting(ShardId),
    Over,
}

impl Group {
    /// See [`GroupAccess::wait_for_ancestors`](crate::GroupAccess::wait_for_ancestors).
    pub(crate) fn wait_for_ancestors(
        &mut self,
        consumer: &Consumer,
        from: ShardId,
    ) -> Result<Option<ShardId>, GroupRefusal> {
        if self.is_ordered() && self.ancestor_wait < AncestorWait::Waiting(from) {
            self.connection(consumer)?;
            self.ancestor_wait = AncestorWait::Waiting(from);
        }
        Ok(self.awaited_ancestor())
    }

    /// See [`GroupAccess::end_wait_for_ancestors`](crate::GroupAccess::end_wait_for_ancestors).
    pub(crate) fn end_wait_for_ancestors(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        // A reset removes all members, so an answer from before it ends no later wait.
        self.connection(consumer)?;
        self.storage.is_due |= self.awaits_ancestors();
        self.ancestor_wait = AncestorWait::Over;
        Ok(())
    }

    pub(crate) fn awaits_ancestors(&self) -> bool {
        self.awaited_ancestor().is_some()
    }

    pub(crate) const fn awaited_ancestor(&self) -> Option<ShardId> {
        match self.ancestor_wait {
            AncestorWait::Waiting(shard) => Some(shard),
            AncestorWait::NotBegun | AncestorWait::Over => None,
        }
    }

    /// Whether the member's acks count only for the records that it holds, because another member has got records since. That one
    /// may have handled an older record after this member's.
    pub(crate) fn is_superseded(&self, member: MemberId) -> bool {
        self.last_holder.is_some_and(|holder| holder != member)
    }

    /// Has to be called before records are dispatched as `run`.
    pub(crate) fn keep_order(&mut self, run: Run) {
        let State::Held(hold) = run.state else {
            return;
        };
        if !self.is_ordered() {
            return;
        }
        self.last_holder_had_key_order = self.members.get(&hold.member).is_some_and(Member::has_key_order);
        self.tell_holder(hold.member);
        self.sent_to = self.sent_to(hold.member);
        let is_first = self.last_holder.replace(hold.member).is_none();
        // An older leader had only rounds, so a member with key order has left its later acks on purpose.
        let may_be_older = self.handover.follows_older_leader && !self.last_holder_had_key_order;
        let doubts_acks = may_be_older || self.handover.may_lack_acks;
        if is_first && self.has_log() && doubts_acks {
            self.undo_acks_after_position();
        }
    }

    /// Makes all records after the first unacknowledged one unacknowledged again, because the acks of one member may be lost, while
    /// those of the next member were stored or sent again. The earlier records cannot count as acknowledged instead, because that
    /// would skip an unconfirmed gap, or the replay after a reset.
    fn undo_acks_after_position(&mut self) {
        // A redriven record has had its ack, so the later ones have not overtaken it.
        let runs = self
            .runs
            .within(ALL_OFFSETS)
            .skip_while(|(_, run)| run.is_redriven);
        let runs = Vec::from_iter(runs.map(|(range, _)| range));
        let (Some(first), Some(last)) = (runs.first(), runs.last()) else {
            return;
        };
        for (run, next) in runs.iter().zip(runs.iter().skip(1)) {
            self.runs.insert(run.end..next.start, Run::NEW);
        }
        self.former_next = core::mem::replace(&mut self.next, last.end);
        let changes = &mut self.runs.changes;
        changes.tracked_below = changes.tracked_below.min(first.end);
    }
}
