//! Dispatch to a member of an ordered group that keeps the order of each key by itself. The shard reads no key.
//!
//! Such a member gets every unacknowledged record once, in the order of the offsets, and holds it until it is acknowledged. That includes
//! failed records, which the member retries by itself. So it always knows all earlier records of a key. It gives records back only all at
//! once, by ending its QUIC stream.

use core::{mem, ops::Range};

use bytes::Bytes;
use felix_wire::{Isolation, JobTerms, MemberId, MemberOptions, Offset};

use super::{Order, capacity, give, share};
use crate::groups::{
    GroupRefusal,
    consumer::Consumer,
    context::Context,
    ledger::{ALL_OFFSETS, Hold, Run, State, millis},
    members::Member,
    queue::Queue,
};

/// The key behind which the most records of an ordered group wait in a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckKeyReport {
    /// See [`StuckKey::key`](felix_wire::StuckKey::key).
    pub key: Bytes,
    /// The key's first record, at which its others wait.
    pub offset: Offset,
    /// The number of its records that the member holds.
    pub records: u32,
    /// The records of stuck keys have reached their limit, so the other keys wait too.
    pub holds_up_shard: bool,
}

/// The next offsets for a member that has those below `sent_to`, apart from redriven ones.
fn unsent(queue: &Queue, sent_to: Offset, stable: Offset) -> Option<(Range<Offset>, Run)> {
    let runs = queue.runs();
    let redriven = runs.first_available().filter(|(range, _)| range.start < sent_to);
    redriven
        .or_else(|| runs.within(sent_to..ALL_OFFSETS.end).next())
        .or_else(|| queue.new_records(stable))
}

/// How many of these records the group's limits allow. Held, delayed and isolated ones count as in progress already.
fn room_for(queue: &Queue, range: &Range<Offset>, run: Run) -> u64 {
    if range.start >= queue.ledger.next() && !queue.takes_new_records() {
        0
    } else if run.is_available() && !run.is_isolated() {
        capacity(queue)
    } else {
        u64::MAX
    }
}

impl Order {
    pub(crate) fn set_options(
        &mut self,
        queue: &mut Queue,
        consumer: &Consumer,
        options: MemberOptions,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let connection = queue.connection(consumer)?;
        connection.set_options(options);
        // After its claims, a member withdraws all options to say that it closes.
        if connection.claims().is_none() && options == MemberOptions::default() {
            queue.member(consumer)?.begin_closing();
            self.assignments.rebalance(&mut queue.members, context);
        }
        Ok(())
    }

    /// Whether a member has key order, or the last holder had it.
    pub(crate) fn has_key_order(&self, queue: &Queue) -> bool {
        self.last_holder_had_key_order || queue.members.any(Member::has_key_order)
    }

    /// The member with key order that gets records now, if there is one.
    pub(super) fn key_order_holder(&self, queue: &Queue) -> Option<MemberId> {
        if !self.may_dispatch(queue) {
            return None;
        }
        let is_able = |member: &Member| member.has_key_order() && member.has_capacity();
        if self.sent_to > Offset::ZERO {
            let holder = self
                .last_holder
                .filter(|id| queue.members.get(*id).is_some_and(is_able));
            if holder.is_some() || queue.runs().held_records() > 0 {
                return holder;
            }
        }
        let mut able = queue.members.iter().filter(|(_, member)| is_able(member));
        let found = able.find(|(id, member)| {
            !member.is_overdue(queue.timer.now()) && self.handover.may_take_over(queue.runs(), *id)
        });
        found.map(|(id, _)| id)
    }

    /// The offset below which the holder has got the unacknowledged records with key order.
    pub(crate) const fn sent_to(&self) -> Offset {
        self.sent_to
    }

    /// The same for this member, which may not be the holder.
    pub(crate) fn sent_to_member(&self, id: MemberId) -> Offset {
        if self.last_holder == Some(id) {
            self.sent_to
        } else {
            Offset::ZERO
        }
    }

    pub(super) fn dispatch_with_key_order(
        &mut self,
        queue: &mut Queue,
        id: MemberId,
        context: &mut Context<'_>,
    ) {
        let stable = context.stable_offset();
        while queue.members.get(id).is_some_and(Member::has_capacity)
            && let Some((range, run)) = unsent(queue, self.sent_to_member(id), stable)
        {
            if queue.skip_empty_offsets(range.clone(), context) {
                continue;
            }
            let most = room_for(queue, &range, run).min(share(queue));
            if most == 0 {
                return;
            }
            let Some(found) = queue.fetch(range.start, context) else {
                return queue.request_read(range.start, context);
            };
            if let Some(given) = give(queue, id, range, run, found, most) {
                self.hold_with_terms(queue, id, given, run);
                queue.members.wake(id, context);
            }
        }
    }

    fn hold_with_terms(&mut self, queue: &mut Queue, id: MemberId, offsets: Range<Offset>, run: Run) {
        let mut terms = JobTerms::default();
        let mut hold = Hold::of(id);
        if let Some(claim) = run.hold_of(id) {
            terms.is_claimed = true;
            hold = claim;
        } else if run.is_isolated() {
            terms.isolation = if run.goes_alone() {
                Isolation::Alone
            } else {
                Isolation::Announced
            };
            hold.is_unannounced = true;
        }
        if let State::Delayed(until) = run.state {
            terms.delay_ms = millis(until.saturating_sub(queue.timer.now()));
            hold = hold.delayed_until(until);
        }
        self.pass_to(queue, id);
        queue.ledger.hold(offsets.clone(), run.with(State::Held(hold)));
        self.sent_to = self.sent_to.max(offsets.end);
        if let Some(connection) = queue.members.connection_mut(id) {
            connection.tell_terms(offsets, terms);
        }
    }

    /// The member drops the records that it has not begun. Their delays go on in the shard.
    pub(super) fn end_key_order(&mut self, queue: &mut Queue, id: MemberId) {
        if self.sent_to_member(id) == Offset::ZERO {
            return;
        }
        self.sent_to = Offset::ZERO;
        queue.timer.end_at_once();
        let now = queue.timer.now();
        queue.ledger.change_holds(ALL_OFFSETS, |run, hold| {
            if hold.retries_at() > now {
                State::Delayed(hold.retries_at())
            } else {
                run.state
            }
        });
    }

    /// What the holder has last reported. `tail` is the shard's.
    pub(crate) fn stuck_key(&self, queue: &Queue, tail: Offset) -> Option<StuckKeyReport> {
        let stuck = queue.members.get(self.last_holder?)?.connection()?.stuck_key();
        let is_at_limit = stuck.is_full || capacity(queue) == 0 || !queue.takes_new_records();
        (stuck.records > 0).then(|| StuckKeyReport {
            key: stuck.key.clone(),
            offset: stuck.offset,
            records: stuck.records,
            holds_up_shard: stuck.is_idle && is_at_limit && unsent(queue, self.sent_to, tail).is_some(),
        })
    }

    /// The holder has its own copies, and may keep them for days. So the group needs no batch of them that the log has. Returns the
    /// holder if users have deleted some of them, because it then has to join again.
    pub(crate) fn tidy_sent_records(&mut self, queue: &mut Queue, context: &Context<'_>) -> Option<MemberId> {
        let deleted = mem::replace(&mut self.deleted_below, context.deleted_below)
            ..context.deleted_below.min(self.sent_to);
        let runs = queue.ledger.runs();
        if queue.header.has_log() {
            queue.records.prune(Offset::ZERO..self.sent_to, |range| {
                range.end <= self.sent_to && runs.within(range).all(|(_, run)| run.is_held())
            });
        }
        self.last_holder.filter(|_| runs.within(deleted).next().is_some())
    }
}
