//! How members come into a group, and how they go.

use core::time::Duration;

use felix_wire::{Incarnation, JoinGroup, MemberId};

use super::Group;
use crate::groups::{
    GroupRefusal, MAX_MEMBERS,
    consumer::{Consumer, ConsumerId},
    context::Context,
    ledger::{ALL_OFFSETS, State},
    members::{Claims, Member, Place},
    users::Users,
};
use crate::shard::ShardConfig;

/// Whether the member was last in another incarnation of the shard.
fn is_stale(join: &JoinGroup, shard: &ShardConfig) -> bool {
    ![Incarnation(0), shard.incarnation].contains(&join.subscribe.incarnation)
}

impl Group {
    /// Fails unless the member may join.
    pub(crate) fn check_join(&self, join: &JoinGroup) -> Result<(), GroupRefusal> {
        if join.kind != self.config().kind {
            return Err(GroupRefusal::KindMismatch(self.config().kind));
        }
        let members = &self.queue.members;
        if members.len() >= MAX_MEMBERS && members.get(join.member).is_none() {
            return Err(GroupRefusal::TooManyMembers);
        }
        Ok(())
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
        let claims = match (join.resumes, is_stale(join, shard)) {
            (false, _) => Claims::None,
            (true, false) => Claims::Valid,
            (true, true) => Claims::Stale,
        };
        let storage = self.queue.ledger.storage_mut();
        if claims == Claims::Valid {
            storage.note_claims();
        }
        // The group is stored even if the member is known. The Raft commit of that entry proves that this leader is not deposed, so
        // it has all records that the member may claim.
        storage.mark_due();
        self.queue.header.add_users(Users::Felix, storage);
        self.connect(id, join, Place::Remote(claims), shard, shards, context)
    }

    /// See [`GroupAccess::host`](crate::GroupAccess::host).
    pub(crate) fn host(
        &mut self,
        id: ConsumerId,
        join: &JoinGroup,
        shard: &ShardConfig,
        shards: u32,
        context: &mut Context<'_>,
    ) -> Consumer {
        if self.queue.members.get(join.member).is_some() {
            self.close_connection(join.member, context);
            self.queue.lose(join.member, ALL_OFFSETS);
        }
        let storage = self.queue.ledger.storage_mut();
        self.queue.header.add_users(Users::ShareConsumers, storage);
        self.connect(id, join, Place::Hosted, shard, shards, context)
    }

    fn connect(
        &mut self,
        id: ConsumerId,
        join: &JoinGroup,
        place: Place,
        shard: &ShardConfig,
        shards: u32,
        context: &mut Context<'_>,
    ) -> Consumer {
        let consumer = Consumer {
            id,
            group: join.group.clone(),
            generation: self.config().generation,
            member: join.member,
        };
        self.report_former_incarnation(is_stale(join, shard));
        self.first_shards.get_or_insert(shards);
        self.close_connection(join.member, context);
        let queue = &mut self.queue;
        queue.ledger.change_holds(ALL_OFFSETS, |_, mut hold| {
            hold.is_unclaimed |= hold.member == join.member;
            State::Held(hold)
        });
        let was_present = queue.members.get(join.member).is_some_and(Member::is_present);
        let session_timeout = Duration::from_millis(join.session_timeout_ms.into());
        queue
            .members
            .connect(&consumer, place, session_timeout, &mut queue.timer);
        self.kind
            .after_join(queue, join, was_present, shard, shards, context);
        consumer
    }

    /// If this join is the first sign that the group had a former incarnation of the shard, a gap for that becomes due. The group
    /// then also gets what lies before its start in the current one.
    fn report_former_incarnation(&mut self, is_stale: bool) {
        let was_lost = is_stale || (self.config().start.is_none() && !self.queue.header.has_log());
        if was_lost
            && let Some(began_at) = self.began_at.take()
            && self.kind.needs_old_records()
        {
            self.queue.ledger.undo_acks_below(began_at);
            self.queue.members.report_former_incarnation();
        }
    }

    /// The member's QUIC stream has ended. Unless it has left or is hosted, it keeps its records until its session expires.
    pub(crate) fn disconnect(&mut self, consumer: &Consumer, context: &mut Context<'_>) {
        if self.queue.member(consumer).is_err() {
            return;
        }
        self.close_connection(consumer.member, context);
        match self.queue.members.get_mut(consumer.member) {
            Some(member) if member.is_leaving() => self.remove(consumer.member, context),
            Some(member) if member.is_hosted() => {
                self.queue.lose(consumer.member, ALL_OFFSETS);
                self.remove(consumer.member, context);
            }
            Some(member) if member.is_joining() => member.renew_session(&mut self.queue.timer),
            Some(_) | None => {}
        }
    }

    /// Removes the members whose sessions have expired, and counts a loss for their records.
    pub(super) fn expire_sessions(&mut self, context: &mut Context<'_>) {
        let now = self.queue.timer.now();
        let expired = self.queue.members.expired(now);
        if expired.is_empty() {
            return;
        }
        for &id in &expired {
            self.close_connection(id, context);
            self.remove(id, context);
        }
        self.queue.ledger.lose_members(&expired, now);
        self.kind.rebalance(&mut self.queue, context);
    }

    fn remove(&mut self, id: MemberId, context: &mut Context<'_>) {
        self.queue.members.remove(id);
        if self.queue.members.is_empty() {
            self.idle_since = self.queue.timer.now();
            self.queue.release_without_members(context);
        }
    }

    /// Ends the member's QUIC stream, if it has one. Its task is woken to find that out.
    pub(super) fn close_connection(&mut self, id: MemberId, context: &mut Context<'_>) {
        self.kind.recall_unsent(&mut self.queue, id);
        if let Some(reader) = self.queue.members.disconnect(id, context) {
            self.queue.records.end_read(reader);
        }
    }
}
