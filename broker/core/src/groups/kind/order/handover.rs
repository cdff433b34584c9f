//! How the records of an ordered group pass from one member to another.
//!
//! The next member waits until the acks of the former one are stored. So a failover can lose only the latest acks of one member, and
//! no ack remains without those of its key's earlier records.

use felix_wire::{Frame, MemberId};

use crate::groups::{
    group::{Context, Group},
    ledger::runs::ALL_OFFSETS,
    members::member::Member,
};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Handover {
    /// The member whose acks may not be stored yet.
    pub(crate) unstored: Option<MemberId>,
    /// The member that knows that the shard's records go to it.
    pub(crate) told: Option<MemberId>,
    /// Entries of the log are missing, so a later ack may be known without an earlier one.
    pub(crate) may_lack_acks: bool,
    /// See [`GroupAccess::expect_older_leaders`](crate::GroupAccess::expect_older_leaders).
    pub(crate) follows_older_leader: bool,
    /// The log has a hole after the group's entry, as after each restore. That state is only old, unless later acks are added to it.
    pub(crate) precedes_hole: bool,
}

impl Group {
    /// Whether another member's acks have to be stored before this one gets records.
    pub(crate) fn awaits_acks_of_others(&self, id: MemberId) -> bool {
        self.is_ordered() && self.handover.unstored.is_some_and(|other| other != id)
    }

    /// Whether no other member has records, or acks that are not stored.
    pub(crate) fn may_take_over(&self, id: MemberId) -> bool {
        let mut held = self.runs.within(ALL_OFFSETS).filter(|(_, run)| run.is_held());
        !self.awaits_acks_of_others(id)
            && (self.runs.held_records() == 0 || held.all(|(_, run)| run.hold_of(id).is_some()))
    }

    /// Tells the member that would get the next record, even if there is none yet.
    pub(crate) fn prepare_handover(&mut self, context: &mut Context<'_>) {
        if self.is_stored(context.tail()) {
            self.handover.unstored = None;
        }
        let told = self.handover.told.and_then(|id| self.members.get(&id));
        if told.is_some_and(Member::has_capacity) || !self.may_dispatch() {
            return;
        }
        let mut able = self.members.iter().filter(|(_, member)| member.has_capacity());
        if let Some((&id, _)) = able.find(|(id, _)| self.may_take_over(**id))
            && let Some(member) = self.tell_holder(id)
        {
            member.wake(context);
        }
    }

    /// Returns the member if it has a new frame to get.
    pub(crate) fn tell_holder(&mut self, id: MemberId) -> Option<&mut Member> {
        // A member whose claims were accepted has had the shard all the time.
        if self.handover.told.replace(id) == Some(id) || self.runs.held_records() > 0 {
            return None;
        }
        let member = self.members.get_mut(&id)?;
        let connection = member.connection.as_mut()?;
        if !connection.options.new_holder || connection.outbox.notices.contains(&Frame::NewHolder) {
            return None;
        }
        connection.outbox.notices.push(Frame::NewHolder);
        Some(member)
    }
}
