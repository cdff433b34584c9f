//! Delivery in order: only one member at a time holds the shard's records. It gets them in *rounds*, each after the acks of the one
//! before, unless it has [key order](key_order).
//!
//! Whenever a record is handled again because acks came late, so are all after it. In a shard that a growth has added, the group also
//! waits for the older records of its keys.

mod assignment;
mod handover;
mod key_order;

use core::ops::Range;

use felix_wire::{MemberId, Offset, ShardId};

use crate::cursor::Delivery;
use crate::groups::{
    GroupRefusal, MAX_UNACKNOWLEDGED, consumer::Consumer, context::Context, ledger::Run, members::Member,
    queue::Queue,
};
use assignment::Assignments;
use handover::Handover;
pub use key_order::StuckKeyReport;

#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    /// The member to which this leader has last dispatched.
    last_holder: Option<MemberId>,
    /// Whether that member had key order then. It stays set when the member has gone.
    last_holder_had_key_order: bool,
    /// If that member has key order, it has got the unacknowledged records below this offset. Otherwise 0.
    sent_to: Offset,
    /// The ledger's `next` before acks were undone.
    former_next: Offset,
    /// What [`Context::deleted_below`] was at the last tick.
    deleted_below: Offset,
    /// The group has reached the cuts of all ancestors before this one. Only the end of the wait is stored.
    awaited_ancestor: Option<ShardId>,
    handover: Handover,
    assignments: Assignments,
}

/// How many more records may be in progress. The lowest record must not wait for its successors.
fn capacity(queue: &Queue) -> u64 {
    queue.capacity().max(u64::from(queue.runs().held_records() == 0))
}

/// The most records that the holder gets at a time.
fn share(queue: &Queue) -> u64 {
    queue.limits.throttled_share().unwrap_or(MAX_UNACKNOWLEDGED)
}

/// The first unacknowledged offsets from `after` on. `None` while those wait for something else than a member.
fn next_in_round(queue: &Queue, after: Offset, stable: Offset) -> Option<(Range<Offset>, Run)> {
    match queue.runs().first_from(after) {
        Some((range, run)) => (run.is_available() && !run.is_isolated()).then_some((range, run)),
        None => queue.new_records(stable),
    }
}

impl Order {
    pub(super) fn reset(&mut self) {
        self.last_holder = None;
        self.sent_to = Offset::ZERO;
        self.handover = Handover::default();
        self.awaited_ancestor = None;
    }

    pub(super) const fn assignments_mut(&mut self) -> &mut Assignments {
        &mut self.assignments
    }

    pub(super) fn dispatch(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        let are_records_held = queue.runs().held_records() > 0;
        for (_, member) in queue.members.iter_mut() {
            member.grant_key_order(are_records_held, context);
        }
        self.handover.confirm_stored(queue, context.tail());
        if !self.handover.has_able_holder(queue) && self.may_begin_round(queue) {
            self.handover.tell_next_holder(queue, context);
        }
        if let Some(holder) = self.key_order_holder(queue) {
            self.dispatch_with_key_order(queue, holder, context);
        } else if next_in_round(queue, Offset::ZERO, context.stable_offset()).is_some()
            && self.may_begin_round(queue)
        {
            self.dispatch_round(queue, context);
        }
    }

    /// Whether all former members have made their claims, and the group waits for no other shard.
    fn may_dispatch(&self, queue: &Queue) -> bool {
        !queue.members.await_claims() && self.awaited_ancestor.is_none()
    }

    pub(super) fn may_begin_round(&self, queue: &Queue) -> bool {
        self.may_dispatch(queue) && queue.runs().held_records() == 0
    }

    /// Whether this member may get the next round.
    pub(super) fn takes_rounds(&self, id: MemberId, member: &Member) -> bool {
        !member.has_key_order() && !self.handover.awaits_acks_of_others(id)
    }

    /// Fills the outbox of one member, in the order of the offsets.
    fn dispatch_round(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        let stable = context.stable_offset();
        let mut owner = None;
        let mut after = Offset::ZERO;
        while let Some((range, run)) = next_in_round(queue, after, stable) {
            if queue.skip_empty_offsets(range.clone(), context) {
                continue;
            }
            let is_new = range.start >= queue.ledger.next();
            let most = share(queue).min(capacity(queue));
            if most == 0 || (is_new && !queue.takes_new_records()) {
                return;
            }
            owner = queue.next_member(run, |id, member| {
                owner.is_none_or(|owner| owner == id) && self.takes_rounds(id, member)
            });
            let Some(id) = owner else {
                return;
            };
            let Some(found) = queue.fetch(range.start, context) else {
                return queue.request_read(range.start, context);
            };
            if let Some(given) = give(queue, id, range, run, found, most) {
                after = given.end;
                self.pass_to(queue, id);
                queue.hold(id, given, run, context);
            }
        }
    }

    /// Has to be called before the ledger lets this member hold records.
    pub(super) fn pass_to(&mut self, queue: &mut Queue, id: MemberId) {
        self.last_holder_had_key_order = queue.members.get(id).is_some_and(Member::has_key_order);
        self.handover.tell_holder(queue, id);
        self.sent_to = self.sent_to_member(id);
        let is_first = self.last_holder.replace(id).is_none();
        let storage = queue.ledger.storage();
        // An older leader had only rounds, so a member with key order has left its later acks on purpose.
        let may_be_older = storage.follows_older_leader() && !self.last_holder_had_key_order;
        let doubts_acks = may_be_older || storage.may_lack_acks();
        // The acks of one member may be lost, while those of the next member were stored or sent again. The earlier records cannot
        // count as acknowledged instead, because that would skip an unconfirmed gap, or the replay after a reset.
        if is_first && queue.header.has_log() && doubts_acks {
            let undone_from = queue.ledger.undo_acks_after_position();
            self.former_next = undone_from.unwrap_or(self.former_next);
        }
    }

    /// Whether the first dispatch will undo the acks after the position, because entries of the log are missing.
    pub(crate) const fn will_undo_acks(&self, queue: &Queue) -> bool {
        self.last_holder.is_none() && queue.ledger.storage().may_lack_acks()
    }

    /// Whether the waiting records cannot be dispatched, whatever the credit.
    pub(super) fn is_held_up(&self, queue: &Queue, stable: Offset) -> bool {
        if self.awaited_ancestor.is_some() {
            true
        } else if self.sent_to > Offset::ZERO {
            capacity(queue) == 0
        } else {
            queue.failed_records() > 0 && next_in_round(queue, Offset::ZERO, stable).is_none()
        }
    }

    /// The member is about to lose what was not written to it.
    pub(super) fn recall(&mut self, queue: &mut Queue, id: MemberId) {
        self.end_key_order(queue, id);
        self.handover.forget_told(id);
    }

    /// Whether another member has got records since this one.
    pub(super) fn is_superseded(&self, id: MemberId) -> bool {
        self.last_holder.is_some_and(|holder| holder != id)
    }

    pub(super) const fn former_next(&self) -> Offset {
        self.former_next
    }

    pub(super) const fn note_acks_of(&mut self, id: MemberId) {
        self.handover.note_acks_of(id);
    }

    /// See [`GroupAccess::wait_for_ancestors`](crate::GroupAccess::wait_for_ancestors).
    pub(crate) fn wait_for_ancestors(
        &mut self,
        queue: &mut Queue,
        consumer: &Consumer,
        from: ShardId,
    ) -> Result<Option<ShardId>, GroupRefusal> {
        if !queue.header.has_passed_cuts() && self.awaited_ancestor < Some(from) {
            queue.member(consumer)?;
            self.awaited_ancestor = Some(from);
        }
        Ok(self.awaited_ancestor)
    }

    pub(crate) const fn end_wait_for_ancestors(&mut self, queue: &mut Queue) {
        if self.awaited_ancestor.take().is_some() {
            queue.ledger.storage_mut().mark_due();
        }
    }

    pub(crate) const fn awaited_ancestor(&self) -> Option<ShardId> {
        self.awaited_ancestor
    }
}

/// Puts up to `most` records of `range` into a member's outbox, or the gap that was found for them. Returns the offsets that it got.
fn give(
    queue: &mut Queue,
    id: MemberId,
    range: Range<Offset>,
    run: Run,
    found: Delivery,
    most: u64,
) -> Option<Range<Offset>> {
    match found {
        Delivery::Gap(gap) => queue.members.give_gap(id, range, gap),
        Delivery::Batch { to, batch, .. } => {
            let end = range.end.min(to).min(range.start.plus(most));
            queue.give_records(id, range.start..end, run, batch, None)
        }
    }
}
