//! The members of a group: their sessions, credit and outboxes, and the gaps that they have not confirmed. Which records a member
//! holds is in the ledger.

mod connection;
mod member;
mod outbox;
mod status;
mod unconfirmed_gap;

use alloc::{collections::BTreeMap, vec::Vec};
use core::{mem, ops::Range, time::Duration};

use felix_wire::{Gap, GapReason, GroupStatus, MemberId, Offset};

use super::{
    GroupRefusal,
    consumer::{Consumer, ConsumerId},
    context::Context,
    ledger::{Storage, millis},
    output::{Dispatched, Frames},
    timer::Timer,
};
pub(crate) use connection::{Claims, Connection};
pub(crate) use member::{Member, Place};
pub(crate) use outbox::Outbox;
use unconfirmed_gap::{FormerIncarnationGap, UnconfirmedGap};

/// The session timeout with which a delta removes a member. No member may have it.
pub(crate) const REMOVED: u32 = 0;

#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    members: BTreeMap<MemberId, Member>,
    /// The turn of the member that has last got records.
    turn: u64,
    /// The gaps of QUIC streams that have ended without confirming them. The next member that polls is told.
    orphaned_gap: UnconfirmedGap,
    /// Set until a member has confirmed the loss of the shard's former incarnation.
    former_gap: Option<FormerIncarnationGap>,
    /// Whether there was a backlog, and whether there were isolated records, when the statuses were last checked.
    announced: (bool, bool),
    /// The members as the log has them, while deltas can build on that.
    stored: Vec<(MemberId, u32)>,
    /// Members wait for a control batch to be synced.
    await_sync: bool,
}

impl Members {
    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: MemberId) -> Option<&mut Member> {
        self.members.get_mut(&id)
    }

    /// Sorted by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &Member)> {
        self.members.iter().map(|(id, member)| (*id, member))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (MemberId, &mut Member)> {
        self.members.iter_mut().map(|(id, member)| (*id, member))
    }

    pub(crate) fn any(&self, applies: impl Fn(&Member) -> bool) -> bool {
        self.members.values().any(applies)
    }

    pub(crate) fn connections(&self) -> impl Iterator<Item = &Connection> {
        self.members.values().filter_map(Member::connection)
    }

    pub(crate) fn connection_mut(&mut self, id: MemberId) -> Option<&mut Connection> {
        self.get_mut(id)?.connection_mut()
    }

    /// Fails unless this is the member's current QUIC stream.
    pub(crate) fn connected(&mut self, consumer: &Consumer) -> Result<&mut Member, GroupRefusal> {
        let is_current = |connection: &Connection| connection.id() == consumer.id;
        self.get_mut(consumer.member)
            .filter(|member| member.connection().is_some_and(is_current))
            .ok_or(GroupRefusal::SessionExpired)
    }

    /// Whether members of a former leader have not ended their claims.
    pub(crate) fn await_claims(&self) -> bool {
        self.any(Member::is_awaited)
    }

    /// Adds a member, or gives one without a QUIC stream its new one.
    pub(crate) fn connect(
        &mut self,
        consumer: &Consumer,
        place: Place,
        session_timeout: Duration,
        timer: &mut Timer,
    ) {
        for member in self.members.values_mut() {
            member.end_grace(timer);
        }
        let member = self.members.entry(consumer.member).or_default();
        member.connect(consumer.id, place, session_timeout, self.turn);
    }

    /// Ends the member's QUIC stream, if it has one, and returns its id. Another member gets the gaps that it has not confirmed.
    pub(crate) fn disconnect(&mut self, id: MemberId, context: &mut Context<'_>) -> Option<ConsumerId> {
        let connection = self.get_mut(id)?.disconnect(context)?;
        self.orphaned_gap.append(connection.gaps().unconfirmed());
        if self.former_gap == Some(FormerIncarnationGap::SentTo(connection.id())) {
            self.former_gap = Some(FormerIncarnationGap::Due);
        }
        Some(connection.id())
    }

    pub(crate) fn remove(&mut self, id: MemberId) {
        self.members.remove(&id);
    }

    /// Forgets all members and gaps.
    pub(crate) fn clear(&mut self) {
        self.members.clear();
        self.orphaned_gap = UnconfirmedGap::default();
        self.former_gap = None;
    }

    /// The members whose sessions have expired, sorted.
    pub(crate) fn expired(&self, now: Duration) -> Vec<MemberId> {
        let expired = self.iter().filter(|(_, member)| member.expires_at() <= now);
        expired.map(|(id, _)| id).collect()
    }

    pub(crate) fn next_expiry(&self) -> Duration {
        let sessions = self.members.values().map(Member::expires_at);
        sessions.fold(Duration::MAX, Duration::min)
    }

    /// Of the members that have capacity and `may_get` records, the one whose turn it is.
    pub(crate) fn next_in_turn(&self, may_get: impl Fn(MemberId, &Member) -> bool) -> Option<MemberId> {
        let able = self
            .iter()
            .filter(|(id, member)| member.has_capacity() && may_get(*id, member));
        able.min_by_key(|(_, member)| member.turn()).map(|(id, _)| id)
    }

    /// Puts as many records into a member's outbox as its credit allows, and returns their offsets. `None` if the outbox is full.
    pub(crate) fn give_records(&mut self, id: MemberId, jobs: Dispatched) -> Option<Range<Offset>> {
        self.members.get_mut(&id)?.give_records(jobs, &mut self.turn)
    }

    /// Like [`Self::give_records`], for the part of a gap that lies in `range`.
    pub(crate) fn give_gap(&mut self, id: MemberId, range: Range<Offset>, gap: Gap) -> Option<Range<Offset>> {
        self.connection_mut(id)?.give_gap(range, gap)
    }

    /// Moves a member's outbox into `frames`, with a gap that no member has confirmed, and without the jobs that are abandoned. Returns
    /// whether those have freed credit.
    pub(crate) fn take_outbox(
        &mut self,
        id: MemberId,
        frames: &mut Frames,
        is_abandoned: impl Fn(&Dispatched) -> bool,
    ) -> bool {
        let Some(member) = self.members.get_mut(&id) else {
            return false;
        };
        let stays = !member.is_leaving();
        let Some(connection) = member.connection_mut() else {
            return false;
        };
        let has_refund = connection.take_outbox(frames, is_abandoned);
        let mut orphaned = None;
        if stays && self.former_gap == Some(FormerIncarnationGap::Due) {
            self.former_gap = Some(FormerIncarnationGap::SentTo(connection.id()));
            frames.opening_gap = Some(FormerIncarnationGap::GAP);
            connection.gaps_mut().add_former();
        } else if stays && connection.claims().is_none() {
            orphaned = self.orphaned_gap.take();
            frames.opening_gap = orphaned;
        }
        connection.gaps_mut().add(orphaned, frames.gap);
        has_refund
    }

    /// The next member that polls is told that the records of the shard's former incarnation are lost.
    pub(crate) const fn report_former_incarnation(&mut self) {
        self.former_gap = Some(FormerIncarnationGap::Due);
    }

    /// The member's program has got the first `count` gaps of its QUIC stream. They are kept as one, so only all of them count.
    pub(crate) fn confirm_gaps(&mut self, consumer: &Consumer, count: u64, storage: &mut Storage) {
        let gaps = self.connection_mut(consumer.member).map(Connection::gaps_mut);
        let Some(gaps) = gaps.filter(|gaps| gaps.count() == count) else {
            return;
        };
        if gaps.confirm() {
            storage.mark_due();
        }
        self.former_gap
            .take_if(|gap| *gap == FormerIncarnationGap::SentTo(consumer.id));
    }

    pub(crate) fn wake(&mut self, id: MemberId, context: &mut Context<'_>) {
        if let Some(member) = self.get_mut(id) {
            member.wake(context);
        }
    }

    /// Wakes the tasks that do not poll by `deadline` anyway.
    pub(crate) fn wake_all_by(&mut self, deadline: Duration, context: &mut Context<'_>) {
        for connection in self.members.values_mut().filter_map(Member::connection_mut) {
            connection.wake_by(deadline, context);
        }
    }

    /// Wakes the members in time for their next status, if the backlog or the isolated records have come or gone.
    pub(crate) fn announce(&mut self, status: GroupStatus, context: &mut Context<'_>) {
        let flags = (status.backlog > 0, status.isolated > 0);
        if mem::replace(&mut self.announced, flags) != flags {
            for connection in self.members.values_mut().filter_map(Member::connection_mut) {
                connection.wake_by(connection.status().due_at(status), context);
            }
        }
    }

    /// The members that belong into the log, with their session timeouts in milliseconds. Sorted by id.
    pub(crate) fn to_store(&self) -> Vec<(MemberId, u32)> {
        let staying = self
            .iter()
            .filter(|(_, member)| !member.is_leaving() && !member.is_hosted());
        staying
            .map(|(id, member)| (id, millis(member.session_timeout())))
            .collect()
    }

    /// Like [`Self::to_store`], for those that have changed since [`Self::begin_changes`].
    pub(crate) fn changes(&self) -> Vec<(MemberId, u32)> {
        let present = self.to_store();
        let is_gone = |id: &MemberId| present.binary_search_by_key(id, |(id, _)| *id).is_err();
        let removed = self.stored.iter().filter(|(id, _)| is_gone(id));
        // A summary between the two entries may lack a member that was lost then and is joining again.
        let is_joining = |id| self.get(id).is_some_and(Member::is_joining);
        let changed = present
            .iter()
            .filter(|member| self.stored.binary_search(member).is_err() || is_joining(member.0));
        removed
            .map(|(id, _)| (*id, REMOVED))
            .chain(changed.copied())
            .collect()
    }

    /// The log has the members as they are now.
    pub(crate) fn begin_changes(&mut self) {
        self.stored = self.to_store();
    }

    /// The unconfirmed gaps of all members, joined into one.
    pub(crate) fn unconfirmed_gap(&self) -> Option<(Range<Offset>, GapReason)> {
        let mut all = self.orphaned_gap;
        for connection in self.connections() {
            all.append(connection.gaps().unconfirmed());
        }
        all.take().and_then(|gap| Some((gap.from..gap.to?, gap.reason)))
    }

    /// Applies an entry of the log.
    pub(crate) fn recover(&mut self, changes: &[(MemberId, u32)], gap: Option<(Range<Offset>, GapReason)>) {
        self.orphaned_gap = gap
            .map(|(range, reason)| UnconfirmedGap::recovered(range, reason))
            .unwrap_or_default();
        for &(id, session_timeout_ms) in changes {
            if session_timeout_ms == REMOVED {
                self.members.remove(&id);
            } else {
                let session_timeout = Duration::from_millis(session_timeout_ms.into());
                self.members.insert(id, Member::awaited(session_timeout));
            }
        }
    }

    /// Begins the sessions that were read from the log.
    pub(crate) fn await_return(&mut self, now: Duration) {
        for member in self.members.values_mut() {
            member.await_return(now);
        }
    }

    /// A control batch that ends at `end` has an entry of the group.
    pub(crate) fn mark_written(&mut self, end: Offset) {
        self.await_sync = true;
        for member in self.members.values_mut() {
            let is_leaving = member.is_leaving();
            if let Some(connection) = member.connection_mut() {
                connection.status_mut().mark_written(end, is_leaving);
            }
        }
    }

    /// Wakes the members whose changes the log has synced.
    pub(crate) fn confirm_stored(&mut self, storage: &Storage, context: &mut Context<'_>) {
        if !self.await_sync {
            return;
        }
        let tail = context.tail();
        self.await_sync = storage.written_to() > tail;
        let is_all_stored = storage.is_stored(tail);
        for member in self.members.values_mut() {
            let is_leaving = member.is_leaving();
            if let Some(connection) = member.connection_mut()
                && connection
                    .status_mut()
                    .confirm_synced(tail, is_all_stored, is_leaving)
            {
                member.wake(context);
            }
        }
    }

    /// The log ends at `end` now.
    pub(crate) fn truncate(&mut self, end: Offset) {
        for connection in self.members.values_mut().filter_map(Member::connection_mut) {
            connection.status_mut().truncate(end);
        }
    }
}
