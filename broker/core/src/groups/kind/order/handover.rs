//! How the records of an ordered group pass from one member to another.
//!
//! The next member waits until the acks of the former one are stored. So a failover can lose only the latest acks of one member, and
//! no ack remains without those of its key's earlier records.

use felix_wire::{MemberId, Offset};

use crate::groups::{
    context::Context,
    ledger::{ALL_OFFSETS, Runs},
    members::{Connection, Member},
    queue::Queue,
};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Handover {
    /// The member whose acks may not be stored yet.
    unstored: Option<MemberId>,
    /// The member that knows that the shard's records go to it.
    told: Option<MemberId>,
}

impl Handover {
    pub(super) const fn note_acks_of(&mut self, id: MemberId) {
        self.unstored = Some(id);
    }

    /// Ends the wait for acks if the log has them.
    pub(super) fn confirm_stored(&mut self, queue: &Queue, tail: Offset) {
        if queue.ledger.storage().is_stored(tail) {
            self.unstored = None;
        }
    }

    /// Whether another member's acks have to be stored before this one gets records.
    pub(super) fn awaits_acks_of_others(&self, id: MemberId) -> bool {
        self.unstored.is_some_and(|other| other != id)
    }

    /// Whether no other member has records, or acks that are not stored.
    pub(super) fn may_take_over(&self, runs: &Runs, id: MemberId) -> bool {
        let mut held = runs.within(ALL_OFFSETS).filter(|(_, run)| run.is_held());
        !self.awaits_acks_of_others(id)
            && (runs.held_records() == 0 || held.all(|(_, run)| run.hold_of(id).is_some()))
    }

    /// Whether the member that was told can take more records.
    pub(super) fn has_able_holder(&self, queue: &Queue) -> bool {
        let told = self.told.and_then(|id| queue.members.get(id));
        told.is_some_and(Member::has_capacity)
    }

    /// Tells the member that would get the next record, even if there is none yet.
    pub(super) fn tell_next_holder(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        let is_able =
            |(id, member): &(_, &Member)| member.has_capacity() && self.may_take_over(queue.runs(), *id);
        let next = queue.members.iter().find(is_able).map(|(id, _)| id);
        if let Some(id) = next
            && self.tell_holder(queue, id)
        {
            queue.members.wake(id, context);
        }
    }

    /// Returns whether the member has a new frame to get.
    pub(super) fn tell_holder(&mut self, queue: &mut Queue, id: MemberId) -> bool {
        // A member whose claims were accepted has had the shard all the time.
        if self.told.replace(id) == Some(id) || queue.runs().held_records() > 0 {
            return false;
        }
        let connection = queue.members.connection_mut(id);
        connection.is_some_and(Connection::tell_new_holder)
    }

    pub(super) fn forget_told(&mut self, id: MemberId) {
        self.told.take_if(|told| *told == id);
    }
}
