//! What a shard knows about one member of a group: its session, and the state of its current QUIC stream.

use alloc::{collections::VecDeque, vec::Vec};
use core::{ops::Range, time::Duration};
use felix_wire::{
    FetchIsolated, Frame, Gap, Generation, GroupStatus, MemberCredit, MemberId, MemberOptions, Offset,
    ShardSet, StuckKey, SubscriptionName, USUAL_JOBS_BYTES,
};

use crate::effect::Effect;
use crate::groups::{group::Context, members::unconfirmed_gap::UnconfirmedGap, output::Dispatched};

/// Maximum number of batches in one `jobs` frame.
const MAX_JOB_BATCHES: usize = 256;
/// The least time between two statuses if the backlog has come or gone. Under load it may do so with each batch.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(10);
/// The least time between two statuses if only more is stored.
const STORED_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two statuses if nothing has changed.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies one QUIC stream of a member; the caller chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerId(pub u64);

/// A member of a group on one of its QUIC streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The QUIC stream.
    pub id: ConsumerId,
    /// The group's name.
    pub group: SubscriptionName,
    /// The group's generation.
    pub generation: Generation,
    /// The member.
    pub member: MemberId,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) session_timeout: Duration,
    /// When the session expires. It does not while the member waits for its join or its leave to be stored.
    pub(crate) expires_at: Duration,
    /// It was a member under a former leader, and has not ended its claims here. Nothing is dispatched meanwhile.
    pub(crate) is_awaited: bool,
    /// See [`crate::groups::hosted`].
    pub(crate) is_hosted: bool,
    /// It has left, and waits until that is stored.
    pub(crate) is_leaving: bool,
    /// It only finishes its jobs, and wants no assignment.
    pub(crate) is_closing: bool,
    /// Grows with each record that it gets. The member with the lowest turn is next, as in fair queueing.
    pub(crate) turn: u64,
    /// Its assignment, on shard 0 of an ordered group.
    pub(crate) shards: ShardSet,
    /// `None` while it has no QUIC stream.
    pub(crate) connection: Option<Connection>,
}

impl Member {
    pub(crate) fn new(session_timeout: Duration) -> Self {
        Self {
            session_timeout,
            expires_at: Duration::MAX,
            is_awaited: false,
            is_hosted: false,
            is_leaving: false,
            is_closing: false,
            turn: 0,
            shards: ShardSet::default(),
            connection: None,
        }
    }

    /// Whether it has joined this leader and has not left.
    pub(crate) const fn is_present(&self) -> bool {
        !self.is_leaving && (!self.is_awaited || self.connection.is_some())
    }

    /// Whether it has been silent for half of its session timeout.
    pub(crate) fn is_overdue(&self, now: Duration) -> bool {
        self.expires_at.saturating_sub(now) < self.session_timeout / 2
    }

    pub(crate) fn has_key_order(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.has_key_order)
    }

    /// Whether it can be given more records now.
    pub(crate) fn has_capacity(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| {
            let left = connection.credit_left();
            left.records > 0 && left.bytes > 0 && !connection.outbox.is_full
        })
    }

    pub(crate) fn wake(&mut self, context: &mut Context<'_>) {
        self.wake_by(Duration::ZERO, context);
    }

    /// Wakes its task, unless that polls by `deadline` anyway.
    pub(crate) fn wake_by(&mut self, deadline: Duration, context: &mut Context<'_>) {
        if let Some(connection) = &mut self.connection
            && deadline < connection.polls_at
        {
            connection.polls_at = Duration::ZERO;
            context.effects.push(Effect::WakeMember(connection.id));
        }
    }
}

/// What the settlements at the beginning of a QUIC stream refer to. The first credit ends this phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claims {
    /// The member does not resume.
    None,
    /// To records that this shard has dispatched, possibly under a former leader.
    Valid,
    /// To another incarnation of the shard. They are ignored.
    Stale,
}

/// The state of a member's QUIC stream.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) id: ConsumerId,
    session_timeout: Duration,
    /// `None` after the first credit.
    pub(crate) claims: Option<Claims>,
    pub(crate) options: MemberOptions,
    /// The shard has agreed to key order.
    pub(crate) has_key_order: bool,
    pub(crate) stuck_key: StuckKey,
    pub(crate) credit: MemberCredit,
    /// What was dispatched against the credit. Its bytes are estimates until the caller has reported what it sent.
    pub(crate) used: MemberCredit,
    pub(crate) outbox: Outbox,
    /// The gap of the last poll. The next poll shows that it was written.
    pub(crate) gap_in_write: Option<Range<Offset>>,
    pub(crate) unconfirmed_gap: UnconfirmedGap,
    /// The number of its gap frames.
    pub(crate) gaps_sent: u64,
    /// `fetch isolated` frames without a response.
    pub(crate) fetches: u64,
    pub(crate) last_fetch: FetchIsolated,
    pub(crate) is_assignment_due: bool,
    /// The number of its settle and reply frames.
    pub(crate) settles: u64,
    /// How many of its changes are synced. Each settle or reply frame is one change, and so is its leave.
    pub(crate) stored: u64,
    /// The end of a control batch that is not synced yet, and the number of its changes in that batch.
    pub(crate) in_write: Option<(Offset, u64)>,
    /// Its postponements whose storing is deferred: the number of frames before each, and when it ends. Both rise.
    deferred: VecDeque<(u64, Duration)>,
    /// The status as the member knows it, and when the last status frame was sent.
    pub(crate) told: GroupStatus,
    pub(crate) told_at: Option<Duration>,
    /// Its task polls by this time without being woken.
    pub(crate) polls_at: Duration,
}

impl Connection {
    pub(crate) fn new(id: ConsumerId, claims: Claims, session_timeout: Duration) -> Self {
        Self {
            id,
            session_timeout,
            claims: Some(claims),
            options: MemberOptions::default(),
            has_key_order: false,
            stuck_key: StuckKey::default(),
            credit: MemberCredit::default(),
            used: MemberCredit::default(),
            outbox: Outbox::default(),
            gap_in_write: None,
            unconfirmed_gap: UnconfirmedGap::default(),
            gaps_sent: 0,
            fetches: 0,
            last_fetch: FetchIsolated::default(),
            is_assignment_due: false,
            settles: 0,
            stored: 0,
            in_write: None,
            deferred: VecDeque::new(),
            told: GroupStatus::default(),
            told_at: None,
            polls_at: Duration::ZERO,
        }
    }

    pub(crate) const fn credit_left(&self) -> MemberCredit {
        MemberCredit {
            records: self.credit.records.saturating_sub(self.used.records),
            bytes: self.credit.bytes.saturating_sub(self.used.bytes),
        }
    }

    /// The current settle frame has a postponement that a crash may undo. It does not count as stored until that has ended, so
    /// that the member would send it again.
    pub(crate) fn withhold_confirmation(&mut self, until: Duration) {
        // Whole seconds keep the list short.
        let until = Duration::from_secs(until.as_secs() + 1);
        if self.deferred.back().is_none_or(|(_, last)| *last < until) {
            self.deferred.push_back((self.settles, until));
        }
    }

    pub(crate) fn forget_ended_postponements(&mut self, now: Duration) {
        while self.deferred.pop_front_if(|(_, until)| *until <= now).is_some() {}
    }

    /// Lets the deferred postponements count as stored with the next entry, which has to have them. Returns whether there are any.
    pub(crate) fn await_deferred_postponements(&mut self) -> bool {
        let Some(&(frames, _)) = self.deferred.front() else {
            return false;
        };
        self.deferred.clear();
        self.stored = self.stored.min(frames);
        self.in_write = None;
        true
    }

    /// The member's own status, from that of its group.
    pub(crate) fn status(&self, of_group: GroupStatus) -> GroupStatus {
        let frames = self.deferred.front().map_or(self.settles, |(frames, _)| *frames);
        GroupStatus {
            stored: self.stored.min(frames),
            ..of_group
        }
    }

    /// When the member has to be sent a status.
    pub(crate) fn status_due_at(&self, of_group: GroupStatus) -> Duration {
        let status = self.status(of_group);
        let due_at = match self.told_at {
            None => Duration::ZERO,
            Some(_) if (status.isolated > 0) != (self.told.isolated > 0) => Duration::ZERO,
            Some(last) if (status.backlog > 0) != (self.told.backlog > 0) => last + BACKLOG_INTERVAL,
            Some(last) if status.stored != self.told.stored => last + STORED_INTERVAL,
            Some(last) => last + STATUS_INTERVAL,
        };
        // A member with key order begins jobs only while it hears from the shard.
        let heartbeat = self.told_at.filter(|_| self.has_key_order);
        heartbeat.map_or(due_at, |last| {
            due_at.min(last + BACKLOG_INTERVAL.max(self.session_timeout / 4))
        })
    }
}

/// What was dispatched to a member and waits for its task: one `jobs` frame, or one gap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) jobs: Vec<Dispatched>,
    pub(crate) gap: Option<Gap>,
    /// The frames of key order and handovers, which precede the jobs.
    pub(crate) notices: Vec<Frame>,
    /// The plain length of the batches before they are cut. It bounds the frame, and the memory that the outbox pins.
    whole_bytes: usize,
    is_full: bool,
}

impl Outbox {
    /// Makes space for records of a batch of this plain length. Returns false if the outbox has to be emptied first.
    pub(crate) fn reserve(&mut self, batch_len: usize) -> bool {
        self.whole_bytes += batch_len;
        let fits = self.jobs.is_empty() || self.whole_bytes <= USUAL_JOBS_BYTES;
        self.is_full = self.whole_bytes >= USUAL_JOBS_BYTES || self.jobs.len() + 1 >= MAX_JOB_BATCHES;
        fits
    }

    /// Like [`Self::reserve`], for a gap.
    pub(crate) fn reserve_for_gap(&mut self) -> bool {
        self.is_full = true;
        self.jobs.is_empty()
    }
}
