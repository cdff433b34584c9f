//! What a shard knows about one member of a group: its session, its turn and its assignment. These outlive its QUIC streams.

use core::{mem, ops::Range, time::Duration};

use felix_wire::{GroupStatus, MemberCredit, Offset, ShardSet};

use super::connection::{Claims, Connection};
use crate::groups::{
    MAX_UNACKNOWLEDGED,
    consumer::ConsumerId,
    context::Context,
    output::{Dispatched, Frames},
    timer::Timer,
};

/// After a restart or failover, members get this long to find the leader before their session timeouts count.
const RECONNECT_GRACE: Duration = Duration::from_secs(30);
/// A member that had no credit when it was its turn may catch up on this many records later.
const MAX_CATCH_UP: u64 = MAX_UNACKNOWLEDGED;

/// Where a joining member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// In a client, at the other end of a QUIC stream.
    Remote(Claims),
    /// In the leader's process. It has no claims and no heartbeat, and the log does not have it.
    Hosted,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    session_timeout: Duration,
    /// When the session expires. It does not while the member waits for its join or its leave to be stored.
    expires_at: Duration,
    /// It was a member under a former leader, and has not ended its claims here. Nothing is dispatched meanwhile.
    is_awaited: bool,
    is_hosted: bool,
    /// It has left, and waits until that is stored.
    is_leaving: bool,
    /// It only finishes its jobs, and wants no assignment.
    is_closing: bool,
    /// Grows with each record that it gets. The member with the lowest turn is next, as in fair queueing.
    turn: u64,
    /// Its assignment, on shard 0 of an ordered group.
    shards: ShardSet,
    is_assignment_due: bool,
    /// `None` while it has no QUIC stream.
    connection: Option<Connection>,
}

impl Member {
    /// A member that was read from the log.
    pub(super) fn awaited(session_timeout: Duration) -> Self {
        Self {
            session_timeout,
            expires_at: Duration::MAX,
            is_awaited: true,
            ..Self::default()
        }
    }

    /// The member joins, for the first time or again. `turn` is the group's.
    pub(super) fn connect(&mut self, id: ConsumerId, place: Place, session_timeout: Duration, turn: u64) {
        let claims = match place {
            Place::Remote(claims) => Some(claims),
            Place::Hosted => None,
        };
        self.session_timeout = session_timeout;
        self.expires_at = Duration::MAX;
        self.is_hosted = place == Place::Hosted;
        self.is_awaited &= !self.is_hosted;
        self.is_leaving = false;
        self.turn = self.turn.max(turn);
        self.is_assignment_due = false;
        self.connection = Some(Connection::new(id, claims));
    }

    /// Ends its QUIC stream. Its task is woken to find that out.
    pub(super) fn disconnect(&mut self, context: &mut Context<'_>) -> Option<Connection> {
        self.wake(context);
        self.connection.take()
    }

    pub(crate) const fn connection(&self) -> Option<&Connection> {
        self.connection.as_ref()
    }

    pub(crate) const fn connection_mut(&mut self) -> Option<&mut Connection> {
        self.connection.as_mut()
    }

    /// Whether it has joined this leader and has not left.
    pub(crate) const fn is_present(&self) -> bool {
        !self.is_leaving && (!self.is_awaited || self.connection.is_some())
    }

    pub(super) const fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    pub(crate) const fn is_hosted(&self) -> bool {
        self.is_hosted
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Whether its session has not begun to count.
    pub(crate) fn is_joining(&self) -> bool {
        self.expires_at == Duration::MAX
    }

    /// Whether it has been silent for half of its session timeout.
    pub(crate) fn is_overdue(&self, now: Duration) -> bool {
        self.expires_at.saturating_sub(now) < self.session_timeout / 2
    }

    pub(crate) fn has_key_order(&self) -> bool {
        self.connection().is_some_and(Connection::has_key_order)
    }

    /// Whether it can be given more records now.
    pub(crate) fn has_capacity(&self) -> bool {
        self.connection().is_some_and(Connection::has_capacity)
    }

    pub(super) const fn turn(&self) -> u64 {
        self.turn
    }

    pub(super) const fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    pub(super) const fn expires_at(&self) -> Duration {
        self.expires_at
    }

    pub(crate) fn renew_session(&mut self, timer: &mut Timer) {
        if !self.is_leaving && !self.is_hosted {
            self.expires_at = timer.now() + self.session_timeout;
            timer.end_by(self.expires_at);
        }
    }

    /// Begins the session of a member that was read from the log.
    pub(super) fn await_return(&mut self, now: Duration) {
        self.expires_at = now + RECONNECT_GRACE + self.session_timeout;
    }

    /// Another member has found this leader, so this one needs no more than its session timeout.
    pub(super) fn end_grace(&mut self, timer: &mut Timer) {
        if self.connection.is_none() {
            self.expires_at = self.expires_at.min(timer.now() + self.session_timeout);
            timer.end_by(self.expires_at);
        }
    }

    /// Returns whether this is the first credit of its QUIC stream, which ends its claims.
    pub(crate) fn set_credit(&mut self, credit: MemberCredit) -> bool {
        let Some(connection) = self.connection.as_mut().filter(|_| !self.is_leaving) else {
            return false;
        };
        connection.set_credit(credit);
        let is_first = connection.end_claims();
        self.is_awaited &= !is_first;
        is_first
    }

    /// It stays in the table until its QUIC stream ends, to learn that its acks are stored.
    pub(crate) fn leave(&mut self, context: &mut Context<'_>) {
        self.is_leaving = true;
        self.is_awaited = false;
        self.expires_at = Duration::MAX;
        self.wake(context);
    }

    /// See [`Connection::give_records`]. `turn` is that of the member that has last got records.
    pub(super) fn give_records(&mut self, jobs: Dispatched, turn: &mut u64) -> Option<Range<Offset>> {
        let given = self.connection.as_mut()?.give_records(jobs)?;
        *turn = self.turn.max(*turn);
        self.turn = self.turn.max(turn.saturating_sub(MAX_CATCH_UP)) + given.start.distance_to(given.end);
        Some(given)
    }

    /// Agrees to the key order that it has asked for, at a moment when no round of its is under way.
    pub(crate) fn grant_key_order(&mut self, are_records_held: bool, context: &mut Context<'_>) {
        if let Some(connection) = &mut self.connection
            && connection.grant_key_order(are_records_held, self.session_timeout)
        {
            self.wake(context);
        }
    }

    /// Adds a status to the frames if one is due. Returns whether the member has left, and that is stored.
    pub(crate) fn add_status(
        &mut self,
        frames: &mut Frames,
        of_group: GroupStatus,
        is_all_stored: bool,
    ) -> bool {
        let Some(connection) = &mut self.connection else {
            return false;
        };
        let status = connection.status_mut();
        status.add_to(frames, of_group, is_all_stored, self.is_leaving)
    }

    pub(crate) const fn shards(&self) -> &ShardSet {
        &self.shards
    }

    pub(crate) const fn wants_shards(&self) -> bool {
        !self.is_leaving && !self.is_closing
    }

    /// From now on it only finishes its jobs.
    pub(crate) const fn begin_closing(&mut self) {
        self.is_closing = true;
    }

    /// Takes its shards without telling it.
    pub(crate) fn drop_shards(&mut self) {
        self.shards = ShardSet::default();
    }

    pub(crate) fn assign(&mut self, shards: ShardSet, context: &mut Context<'_>) {
        self.is_assignment_due |= self.shards != shards;
        self.shards = shards;
        if self.is_assignment_due {
            self.wake(context);
        }
    }

    /// It is told its assignment even if that has not changed.
    pub(crate) const fn repeat_assignment(&mut self) {
        self.is_assignment_due = true;
    }

    /// Its shards, if it has to be told them.
    pub(crate) fn take_assignment(&mut self) -> Option<ShardSet> {
        (!self.is_leaving && mem::take(&mut self.is_assignment_due)).then(|| self.shards.clone())
    }

    pub(crate) fn wake(&mut self, context: &mut Context<'_>) {
        if let Some(connection) = &mut self.connection {
            connection.wake_by(Duration::ZERO, context);
        }
    }
}
