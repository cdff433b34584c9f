//! How members join a group, leave it, and are lost.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};
use felix_wire::{
    Frame, GroupKind, Incarnation, JoinGroup, MemberCredit, MemberId, Offset, ShardId, SlowPolicy,
};

use crate::groups::{
    GroupRefusal, MAX_MEMBERS,
    group::{Context, Group},
    ledger::runs::{ALL_OFFSETS, Hold, Run, State},
    members::member::{Claims, Connection, Consumer, ConsumerId, Member},
    members::unconfirmed_gap::FormerIncarnationGap,
};
use crate::{cursor::CursorId, shard::ShardConfig};

impl Group {
    /// Fails unless the member may join.
    pub(crate) fn check_join(&self, join: &JoinGroup) -> Result<(), GroupRefusal> {
        if join.kind != self.config.kind {
            return Err(GroupRefusal::KindMismatch(self.config.kind));
        }
        if self.members.len() >= MAX_MEMBERS && !self.members.contains_key(&join.member) {
            return Err(GroupRefusal::TooManyMembers);
        }
        Ok(())
    }

    /// The policy, window and start of the cursor that has to be attached, if the group is on a memory stream and has none.
    pub(crate) fn missing_cursor(&self) -> Option<(SlowPolicy, u64, Offset)> {
        if self.records.is_attached() {
            return None;
        }
        let (policy, bytes) = self.config.window?;
        Some((policy, bytes, self.next))
    }

    /// Takes the cursor that [`Self::missing_cursor`] has asked for.
    pub(crate) const fn attach(&mut self, cursor: CursorId) {
        self.records.attach(cursor, self.next);
    }

    /// Adds a member, or gives a known one its new QUIC stream.
    pub(crate) fn join(
        &mut self,
        id: ConsumerId,
        join: &JoinGroup,
        shard: &ShardConfig,
        shards: u32,
        context: &mut Context<'_>,
    ) -> Consumer {
        let is_stale = ![Incarnation(0), shard.incarnation].contains(&join.subscribe.incarnation);
        let claims = match (join.resumes, is_stale) {
            (false, _) => Claims::None,
            (true, false) => Claims::Valid,
            (true, true) => Claims::Stale,
        };
        let session_timeout = Duration::from_millis(join.session_timeout_ms.into());
        let mut connection = Connection::new(id, claims, session_timeout);
        self.handover.may_lack_acks |= self.handover.precedes_hole && claims == Claims::Valid;
        self.report_former_incarnation(is_stale);
        self.first_shards.get_or_insert(shards);
        self.close_connection(join.member, context);
        self.runs.update_held(ALL_OFFSETS, |run, mut hold| {
            hold.is_unclaimed |= hold.member == join.member;
            run.with(State::Held(hold))
        });
        self.shorten_wait_for_claims();

        let was_present = self.members.get(&join.member).is_some_and(Member::is_present);
        let member = self
            .members
            .entry(join.member)
            .or_insert_with(|| Member::new(session_timeout));
        // The group is stored even if the member is known. The Raft commit of that entry proves that this leader is not deposed, so
        // it has all records that the member may claim.
        self.storage.is_due = true;
        member.session_timeout = session_timeout;
        member.expires_at = Duration::MAX;
        member.is_hosted = false;
        member.is_leaving = false;
        member.turn = member.turn.max(self.turn);
        if self.config.kind == GroupKind::Ordered && shard.shard == ShardId(0) {
            connection.is_assignment_due = true;
            self.shards_to_assign = shards;
            // The term is the upper half of the generation, so generations also rise when the leader changes.
            self.assignment_generation = self.assignment_generation.max(shard.term.0 << 32 | 1);
        }
        member.connection = Some(connection);
        if !was_present {
            self.resume_assignment(join.member, &join.assigned, context);
        }
        self.rebalance(context);
        Consumer {
            id,
            group: join.group.clone(),
            generation: self.config.generation,
            member: join.member,
        }
    }

    /// If this join is the first sign that the group had a former incarnation of the shard, a gap for that becomes due. The group
    /// then also gets what lies before its start in the current one.
    fn report_former_incarnation(&mut self, is_stale: bool) {
        let was_lost = is_stale || (self.config.start.is_none() && !self.has_log());
        if !was_lost {
            return;
        }
        let Some(began_at) = self.began_at.take() else {
            return;
        };
        // Requesters do not outlive an incarnation, so responders have missed nothing.
        if self.config.kind == GroupKind::Responders {
            return;
        }
        self.runs
            .insert(Offset::ZERO..began_at.min(self.position()), Run::NEW);
        self.storage.reset();
        self.former_gap = Some(FormerIncarnationGap::Due);
    }

    /// One member has found this leader, so the others need no more than their session timeout.
    fn shorten_wait_for_claims(&mut self) {
        let now = self.now();
        for member in self
            .members
            .values_mut()
            .filter(|member| member.connection.is_none())
        {
            member.expires_at = member.expires_at.min(now + member.session_timeout);
            self.timer = self.timer.min(member.expires_at);
        }
    }

    /// Fails unless this is the member's current QUIC stream.
    pub(crate) fn connection(&mut self, consumer: &Consumer) -> Result<&mut Connection, GroupRefusal> {
        if consumer.generation != self.config.generation {
            return Err(GroupRefusal::Unknown);
        }
        let member = self.members.get_mut(&consumer.member);
        let connection = member.and_then(|member| member.connection.as_mut());
        connection
            .filter(|connection| connection.id == consumer.id)
            .ok_or(GroupRefusal::SessionExpired)
    }

    /// A frame of the member has arrived.
    pub(crate) fn heartbeat(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        self.connection(consumer)?;
        self.renew_session(consumer.member);
        Ok(())
    }

    pub(crate) fn renew_session(&mut self, id: MemberId) {
        let now = self.now();
        let member = self.members.get_mut(&id);
        if let Some(member) = member.filter(|member| !member.is_leaving && !member.is_hosted) {
            member.expires_at = now + member.session_timeout;
            self.timer = self.timer.min(member.expires_at);
        }
    }

    /// Sets the member's credit. The first one ends its claims.
    pub(crate) fn set_credit(
        &mut self,
        consumer: &Consumer,
        credit: MemberCredit,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let is_leaving = self
            .members
            .get(&consumer.member)
            .is_some_and(|member| member.is_leaving);
        let connection = self.connection(consumer)?;
        if is_leaving {
            return Ok(());
        }
        connection.credit = credit;
        if connection.claims.take().is_none() {
            return Ok(());
        }
        self.release(consumer.member, ALL_OFFSETS, |hold| hold.is_unclaimed);
        if let Some(member) = self.members.get_mut(&consumer.member) {
            member.is_awaited = false;
        }
        self.rebalance(context);
        Ok(())
    }

    /// Releases all that the member holds. It stays in the table until its QUIC stream ends, to learn that its acks are stored.
    pub(crate) fn leave(
        &mut self,
        consumer: &Consumer,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let connection = self.connection(consumer)?;
        connection.credit = MemberCredit::default();
        if connection.await_deferred_postponements() {
            self.begin_turn();
        }
        self.recall_unsent(consumer.member);
        self.release(consumer.member, ALL_OFFSETS, |_| true);
        if let Some(member) = self.members.get_mut(&consumer.member) {
            member.is_leaving = true;
            member.is_awaited = false;
            member.expires_at = Duration::MAX;
            member.wake(context);
        }
        self.storage.is_due = true;
        self.rebalance(context);
        Ok(())
    }

    /// The member's QUIC stream has ended. Unless it has left or is hosted, it keeps its records until its session expires.
    pub(crate) fn disconnect(&mut self, consumer: &Consumer, context: &mut Context<'_>) {
        if self.connection(consumer).is_err() {
            return;
        }
        self.close_connection(consumer.member, context);
        match self.members.get(&consumer.member) {
            Some(member) if member.is_leaving => self.remove(consumer.member, context),
            Some(member) if member.is_hosted => {
                self.lose(consumer.member, ALL_OFFSETS);
                self.remove(consumer.member, context);
            }
            Some(member) if member.expires_at == Duration::MAX => self.renew_session(consumer.member),
            Some(_) | None => {}
        }
    }

    /// Removes the members whose sessions have expired, and counts a loss for their records.
    pub(crate) fn expire_sessions(&mut self, context: &mut Context<'_>) {
        let now = self.now();
        let expired = self.members.iter().filter(|(_, member)| member.expires_at <= now);
        let expired = Vec::from_iter(expired.map(|(id, _)| *id));
        if expired.is_empty() {
            return;
        }
        for &id in &expired {
            self.close_connection(id, context);
            self.remove(id, context);
        }
        self.runs.update_held(ALL_OFFSETS, |run, hold| {
            let is_lost = expired.binary_search(&hold.member).is_ok();
            if is_lost { run.after_loss(hold, now) } else { run }
        });
        self.storage.is_due = true;
        self.rebalance(context);
    }

    fn remove(&mut self, id: MemberId, context: &mut Context<'_>) {
        self.members.remove(&id);
        if self.members.is_empty() {
            self.idle_since = self.now();
            self.records.detach(context);
        }
    }

    /// Ends the member's QUIC stream, if it has one. Its task is woken to find that out.
    pub(crate) fn close_connection(&mut self, id: MemberId, context: &mut Context<'_>) {
        self.recall_unsent(id);
        let Some(member) = self.members.get_mut(&id) else {
            return;
        };
        member.wake(context);
        let Some(connection) = member.connection.take() else {
            return;
        };
        self.orphaned_gap.append(connection.unconfirmed_gap);
        self.records.end_read(connection.id);
        if self.former_gap == Some(FormerIncarnationGap::SentTo(connection.id)) {
            self.former_gap = Some(FormerIncarnationGap::Due);
        }
    }

    /// Releases the records and gaps that were dispatched to the member, but not yet written to it.
    pub(crate) fn recall_unsent(&mut self, id: MemberId) {
        self.end_key_order(id);
        self.handover.told.take_if(|told| *told == id);
        let Some(connection) = self
            .members
            .get_mut(&id)
            .and_then(|member| member.connection.as_mut())
        else {
            return;
        };
        let outbox = core::mem::take(&mut connection.outbox);
        let gaps = [
            connection.gap_in_write.take(),
            outbox.gap.and_then(|gap| Some(gap.from..gap.to?)),
        ];
        // The member is working on the records that it has claimed.
        let is_claimed = |range: &Range<Offset>| {
            outbox.notices.iter().any(|frame| matches!(frame, Frame::JobTerms(terms) if terms.is_claimed && terms.offsets == *range))
        };
        let jobs = outbox
            .jobs
            .into_iter()
            .map(|jobs| jobs.range)
            .filter(|range| !is_claimed(range));
        for range in jobs.chain(gaps.into_iter().flatten()) {
            self.release(id, range, |_| true);
        }
    }

    /// Makes the records in `range` ready that the member holds in a way that `applies` accepts.
    pub(crate) fn release(&mut self, id: MemberId, range: Range<Offset>, applies: impl Fn(&Hold) -> bool) {
        self.runs.update_held(range, |run, hold| {
            let is_released = hold.member == id && applies(&hold);
            if is_released { run.with(State::Ready) } else { run }
        });
    }
}
