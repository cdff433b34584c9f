//! Dispatch to a member of an ordered group that keeps the order of each key by itself. The shard reads no key.
//!
//! Such a member gets every unacknowledged record once, in the order of the offsets, and holds it until it is acknowledged. That includes
//! failed records, which the member retries by itself. So it always knows all earlier records of a key. It gives records back only all at
//! once, by ending its QUIC stream.

use core::{ops::Range, time::Duration};

use bytes::Bytes;
use felix_wire::{BeginJob, Frame, Isolation, JobTerms, MemberId, MemberOptions, Offset, StuckKey};

use crate::Delivery;
use crate::groups::{
    GroupRefusal,
    group::{Context, Group},
    ledger::runs::{ALL_OFFSETS, Hold, Run, State},
    members::member::{Consumer, Member},
};

/// The key behind which the most records of an ordered group wait in a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckKeyReport {
    /// See [`StuckKey::key`].
    pub key: Bytes,
    /// The key's first record, at which its others wait.
    pub offset: Offset,
    /// The number of its records that the member holds.
    pub records: u32,
    /// The records of stuck keys have reached their limit, so the other keys wait too.
    pub holds_up_shard: bool,
}

impl Group {
    pub(crate) fn set_options(
        &mut self,
        consumer: &Consumer,
        options: MemberOptions,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        if !self.is_ordered() {
            return Ok(());
        }
        let connection = self.connection(consumer)?;
        connection.options = options;
        // After its claims, a member withdraws all options to say that it closes.
        if connection.claims.is_none()
            && options == MemberOptions::default()
            && let Some(member) = self.members.get_mut(&consumer.member)
        {
            member.is_closing = true;
            self.rebalance(context);
        }
        Ok(())
    }

    /// Agrees to the key order that members have asked for, at a moment when no round of theirs is under way.
    pub(crate) fn grant_key_order(&mut self, context: &mut Context<'_>) {
        for member in self.members.values_mut() {
            if let Some(connection) = &mut member.connection
                && connection.options.key_order
                && !connection.has_key_order
                && connection.outbox.jobs.is_empty()
                && (connection.claims.is_some() || self.runs.held_records() == 0)
            {
                connection.has_key_order = true;
                connection.outbox.notices.push(Frame::KeyOrder);
                member.wake(context);
            }
        }
    }

    /// The member with key order that gets records now, if there is one.
    pub(crate) fn key_order_holder(&self) -> Option<MemberId> {
        if !self.is_ordered() || self.awaits_claims() || self.awaits_ancestors() {
            return None;
        }
        let is_able = |member: &Member| member.has_key_order() && member.has_capacity();
        if self.sent_to > Offset::ZERO {
            let holder = self
                .last_holder
                .filter(|id| self.members.get(id).is_some_and(is_able));
            if holder.is_some() || self.runs.held_records() > 0 {
                return holder;
            }
        }
        let mut able = self.members.iter().filter(|(_, member)| is_able(member));
        let found = able.find(|(id, member)| !member.is_overdue(self.now()) && self.may_take_over(**id));
        found.map(|(id, _)| *id)
    }

    /// The offset below which this member has got the unacknowledged records with key order.
    pub(crate) fn sent_to(&self, id: MemberId) -> Offset {
        if self.last_holder == Some(id) {
            self.sent_to
        } else {
            Offset::ZERO
        }
    }

    pub(crate) fn dispatch_with_key_order(&mut self, id: MemberId, context: &mut Context<'_>) {
        let stable = context.stable_offset();
        while self.members.get(&id).is_some_and(Member::has_capacity)
            && let Some((range, run)) = self.unsent(self.sent_to(id), stable)
        {
            if self.skip(range.clone(), context) {
                continue;
            }
            let most = self.room_for(&range, run).min(self.share(stable));
            if most == 0 {
                return;
            }
            let given = match self.fetch(range.start, context) {
                None => return self.request_read(range.start, context),
                Some(Delivery::Gap(gap)) => self.give_gap(id, range, gap),
                Some(Delivery::Batch { to, batch, .. }) => {
                    let end = range.end.min(to).min(range.start.plus(most));
                    self.give_records(id, range.start..end, run, batch)
                }
            };
            if let Some(given) = given {
                self.hold_with_terms(id, given, run, context);
            }
        }
    }

    /// The next offsets for a member that has those below `sent_to`, apart from redriven ones.
    fn unsent(&self, sent_to: Offset, stable: Offset) -> Option<(Range<Offset>, Run)> {
        let redriven = self
            .runs
            .first_available()
            .filter(|(range, _)| range.start < sent_to);
        redriven
            .or_else(|| self.runs.within(sent_to..ALL_OFFSETS.end).next())
            .or_else(|| (self.next < stable).then_some((self.next..stable, Run::NEW)))
    }

    /// How many of these records the group's limits allow. Held, delayed and isolated ones count as in progress already.
    fn room_for(&self, range: &Range<Offset>, run: Run) -> u64 {
        if range.start >= self.next && self.takes_no_new_records() {
            0
        } else if run.is_available() && !run.is_isolated() {
            self.capacity()
        } else {
            u64::MAX
        }
    }

    fn hold_with_terms(&mut self, id: MemberId, offsets: Range<Offset>, run: Run, context: &mut Context<'_>) {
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
            let millis = until.saturating_sub(self.now()).as_nanos().div_ceil(1_000_000);
            terms.delay_ms = u32::try_from(millis).unwrap_or(u32::MAX);
            hold = hold.delayed_until(until);
        }
        self.hold(offsets.clone(), run.with(State::Held(hold)));
        self.sent_to = self.sent_to.max(offsets.end);
        if let Some(member) = self.members.get_mut(&id)
            && let Some(connection) = &mut member.connection
        {
            if terms != JobTerms::default() && connection.outbox.gap.is_none() {
                connection
                    .outbox
                    .notices
                    .push(Frame::JobTerms(JobTerms { offsets, ..terms }));
            }
            member.wake(context);
        }
    }

    /// The member drops the records that it has not begun. Their delays go on in the shard.
    pub(crate) fn end_key_order(&mut self, id: MemberId) {
        if self.sent_to(id) == Offset::ZERO {
            return;
        }
        self.sent_to = Offset::ZERO;
        self.timer = Duration::ZERO;
        let now = self.now();
        self.runs.update_held(ALL_OFFSETS, |run, hold| {
            if hold.retries_at() > now {
                run.with(State::Delayed(hold.retries_at()))
            } else {
                run
            }
        });
    }

    /// From now on, the loss of the member counts for this isolated record.
    pub(crate) fn begin_job(&mut self, consumer: &Consumer, job: BeginJob) -> Result<(), GroupRefusal> {
        if job.offset >= self.sent_to(consumer.member) {
            return Err(GroupRefusal::NotDelivered(job.offset));
        }
        let notices = &mut self.connection(consumer)?.outbox.notices;
        let unanswered = notices.iter().filter(|frame| matches!(frame, Frame::BeginJob(_)));
        if unanswered.count() < BeginJob::MAX_UNANSWERED {
            notices.push(Frame::BeginJob(job));
        }
        self.runs
            .update_held(job.offset..job.offset.plus(1), |run, hold| {
                run.held_by(hold.member, run.goes_alone())
            });
        Ok(())
    }

    pub(crate) fn set_stuck_key(&mut self, consumer: &Consumer, stuck: StuckKey) -> Result<(), GroupRefusal> {
        self.connection(consumer)?.stuck_key = stuck;
        Ok(())
    }

    pub(crate) fn stuck_key(&self, tail: Offset) -> Option<StuckKeyReport> {
        let stuck = &self
            .members
            .get(&self.last_holder?)?
            .connection
            .as_ref()?
            .stuck_key;
        let is_at_limit = stuck.is_full || self.capacity() == 0 || self.takes_no_new_records();
        (stuck.records > 0).then(|| StuckKeyReport {
            key: stuck.key.clone(),
            offset: stuck.offset,
            records: stuck.records,
            holds_up_shard: stuck.is_idle && is_at_limit && self.unsent(self.sent_to, tail).is_some(),
        })
    }

    /// The member has its own copies, and may keep them for days. So the group needs no batch of them that the log has, and the member
    /// has to join again if users have deleted some of them.
    pub(crate) fn tidy_sent_records(&mut self, context: &mut Context<'_>) {
        let deleted = core::mem::replace(&mut self.deleted_below, context.deleted_below)
            ..context.deleted_below.min(self.sent_to);
        if self.has_log() {
            self.records.prune(Offset::ZERO..self.sent_to, |range| {
                range.end <= self.sent_to && self.runs.within(range).all(|(_, run)| run.is_held())
            });
        }
        let has_deleted = self.runs.within(deleted).next().is_some();
        if has_deleted && let Some(holder) = self.last_holder {
            self.close_connection(holder, context);
        }
    }
}
