//! The state of one group in one shard, and its timers. The files beside this one add its operations.

pub(crate) mod dispatch;
pub(crate) mod membership;
pub(crate) mod redrive;
pub(crate) mod session;

use alloc::{collections::BTreeMap, vec::Vec};
use core::{ops::Range, time::Duration};
use felix_wire::{GroupKind, MemberId, Nanos, Offset, SlowPolicy, Start, SubscriptionName};

use super::{
    GROUP_ENTRY_BYTES, GroupConfig, GroupRefusal, GroupReport, MAX_UNACKNOWLEDGED, MemoryPressure,
    clocks::{Clocks, to_nanos},
    kind::order::AncestorWait,
    kind::order::handover::Handover,
    kind::requests::Requests,
    kind::shared::Search,
    ledger::runs::{ALL_OFFSETS, Run, Runs, State},
    ledger::schedule::Schedule,
    members::member::Member,
    members::unconfirmed_gap::{FormerIncarnationGap, UnconfirmedGap},
    missed::MissedCounts,
    postponed::AtLimit,
    records::Records,
    stored::Storage,
    users::Users,
};
use crate::{
    compaction::Snapshot, cursors::Cursors, effect::Effect, history::History, transactions::Transactions,
};

/// Bytes of memory for a run or a batch of requests: its entries in trees whose nodes may be half empty.
pub(crate) const RANGE_BYTES: u64 = 192;
/// The timers of a group run at most once in this time, because each time they visit all its members and requests.
pub(crate) const TIMER_RESOLUTION: Duration = Duration::from_millis(10);
/// After a restart or failover, members get this long to find the leader before their session timeouts count.
const RECONNECT_GRACE: Duration = Duration::from_secs(30);

/// The parts of a shard that a group uses during one operation.
pub(crate) struct Context<'a> {
    pub(crate) history: &'a History,
    /// `None` unless the shard is compacted, and has had a round.
    pub(crate) snapshot: Option<&'a Snapshot>,
    /// Users have deleted the records below this offset.
    pub(crate) deleted_below: Offset,
    pub(crate) transactions: &'a Transactions,
    pub(crate) cursors: &'a mut Cursors,
    pub(crate) effects: &'a mut Vec<Effect>,
    /// A group's cursor was the last one that blocked publishers, and no longer does.
    pub(crate) has_unblocked: bool,
}

impl Context<'_> {
    pub(crate) const fn tail(&self) -> Offset {
        self.history.tail().offset
    }

    /// New records are dispatched only below this offset.
    pub(crate) fn stable_offset(&self) -> Offset {
        self.transactions.stable_offset(self.tail())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) config: GroupConfig,
    pub(crate) users: Users,
    /// The first offset that was never dispatched. It may lie after control batches that are not synced yet.
    pub(crate) next: Offset,
    /// The offsets below `next` that are not acknowledged, apart from those in the schedule.
    pub(crate) runs: Runs,
    pub(crate) schedule: Schedule,
    pub(crate) search: Search,
    /// Set while members may not postpone.
    pub(crate) at_limit: Option<AtLimit>,
    pub(crate) members: BTreeMap<MemberId, Member>,
    pub(crate) records: Records,
    pub(crate) requests: Requests,
    pub(crate) storage: Storage,
    /// The group gets the records from this time on, if its start was a time or the next record. A shard that hears of the group
    /// late begins there.
    pub(crate) begins_at: Option<Nanos>,
    /// The horizon of the snapshot with which the group has begun at offset 0; otherwise 0.
    pub(crate) first_horizon: Offset,
    /// The [cutoff](crate::ReaderStart::cutoff) with which the group has begun.
    pub(crate) cutoff: Offset,
    /// Ordered groups: the member to which this leader has last dispatched.
    pub(crate) last_holder: Option<MemberId>,
    /// Whether that member had key order then. It stays set when the member has gone.
    pub(crate) last_holder_had_key_order: bool,
    /// If that member has key order, it has got the unacknowledged records below this offset. Otherwise 0.
    pub(crate) sent_to: Offset,
    pub(crate) handover: Handover,
    /// What [`Context::deleted_below`] was at the last tick.
    pub(crate) deleted_below: Offset,
    pub(crate) ancestor_wait: AncestorWait,
    /// See [`Groups::first_shards`](super::Groups::first_shards).
    pub(crate) first_shards: Option<u32>,
    /// The value of `next` before acks were undone. Members may still have jobs below it.
    pub(crate) former_next: Offset,
    /// Where the group has begun in this incarnation of the shard. `None` once the loss of a former one was reported.
    pub(crate) began_at: Option<Offset>,
    /// Set until a member has confirmed that loss.
    pub(crate) former_gap: Option<FormerIncarnationGap>,
    /// The gaps of QUIC streams that have ended without confirming them. The next member that polls is told.
    pub(crate) orphaned_gap: UnconfirmedGap,
    /// The turn of the member that has last got records; see [`Member::turn`].
    pub(crate) turn: u64,
    /// Whether there was a backlog, and whether there were isolated records, when the members' statuses were last checked.
    pub(crate) announced: (bool, bool),
    /// Ordered groups on shard 0: the number of shards of the stream. Otherwise 0.
    pub(crate) shards_to_assign: u32,
    pub(crate) assignment_generation: u64,
    /// What the last poll has said about the broker's memory. Under pressure the group has lower limits.
    pub(crate) control_pressure: MemoryPressure,
    pub(crate) postponed_pressure: MemoryPressure,
    pub(crate) redeliveries: u64,
    pub(crate) missed: MissedCounts,
    /// The time of the latest operation. `None` for a group that was read from the log and not used since: its delays end at
    /// wall times.
    now: Option<Duration>,
    /// The wall time of the latest operation.
    pub(crate) wall: Duration,
    /// No session, delay or request ends before this time.
    pub(crate) timer: Duration,
    pub(crate) created_at: Duration,
    /// When the last member has gone.
    pub(crate) idle_since: Duration,
}

impl Group {
    pub(crate) fn create(config: GroupConfig, start: Offset, now: Duration, clocks: Clocks) -> Self {
        let mut group = Self {
            now: Some(now),
            created_at: now,
            idle_since: now,
            begins_at: config.start.and_then(|start| time_of(start, clocks.wall_at(now))),
            began_at: Some(start),
            ..Self::recovered(config, start)
        };
        group.storage.is_due = true;
        group
    }

    pub(crate) fn recovered(config: GroupConfig, next: Offset) -> Self {
        Self {
            config,
            users: Users::default(),
            next,
            runs: Runs::default(),
            schedule: Schedule::default(),
            search: Search::new(),
            at_limit: None,
            members: BTreeMap::new(),
            records: Records::default(),
            requests: Requests::default(),
            storage: Storage::default(),
            begins_at: None,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
            last_holder: None,
            last_holder_had_key_order: false,
            sent_to: Offset::ZERO,
            handover: Handover::default(),
            deleted_below: Offset::ZERO,
            ancestor_wait: AncestorWait::NotBegun,
            first_shards: None,
            former_next: Offset::ZERO,
            began_at: None,
            former_gap: None,
            orphaned_gap: UnconfirmedGap::default(),
            turn: 0,
            announced: (false, false),
            shards_to_assign: 0,
            assignment_generation: 0,
            control_pressure: MemoryPressure::Low,
            postponed_pressure: MemoryPressure::Low,
            redeliveries: 0,
            missed: MissedCounts::default(),
            now: None,
            wall: Duration::ZERO,
            timer: Duration::ZERO,
            created_at: Duration::ZERO,
            idle_since: Duration::ZERO,
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.now.unwrap_or_default()
    }

    /// Whether the group was read from the log and not used since.
    pub(crate) const fn is_recovered(&self) -> bool {
        self.now.is_none()
    }

    /// Whether the broker is short of memory for control state.
    pub(crate) fn is_throttled(&self) -> bool {
        self.control_pressure != MemoryPressure::Low
    }

    pub(crate) const fn has_log(&self) -> bool {
        self.config.window.is_none()
    }

    pub(crate) fn is_ordered(&self) -> bool {
        self.config.kind == GroupKind::Ordered
    }

    /// Fails unless the group may postpone records.
    pub(crate) fn check_shared(&self) -> Result<(), GroupRefusal> {
        let kind = self.config.kind;
        if kind != GroupKind::Shared {
            return Err(GroupRefusal::NotShared(kind));
        }
        Ok(())
    }

    /// The offset below which all records are acknowledged.
    pub(crate) fn position(&self) -> Offset {
        let first = self.runs.first_from(Offset::ZERO);
        let first = first.map_or(self.next, |(range, _)| range.start);
        first.min(self.schedule.first_offset().unwrap_or(first))
    }

    /// Runs the timers up to `now`. The caller dispatches afterwards.
    pub(crate) fn advance(&mut self, now: Duration, clocks: Clocks, context: &mut Context<'_>) {
        if self.is_recovered() {
            self.start_timers(now, clocks);
        }
        let now = self.now().max(now);
        self.now = Some(now);
        self.wall = clocks.wall_at(now);
        // Postponements end by the wall clock and not by the timer, because the two clocks drift apart.
        let until_due = self.runs.end_postponements(self.wall);
        if now < self.timer {
            return;
        }
        self.expire_sessions(context);
        self.abandon_requests(|request| request.expires_at <= now);
        let sessions = self.members.values().map(|member| member.expires_at);
        let others = self.runs.end_delays(now).min(self.requests.next_expiry());
        let earliest = sessions.fold(others.min(now.saturating_add(until_due)), Duration::min);
        self.timer = earliest.max(now + TIMER_RESOLUTION);
        self.set_timer_for_schedule();
    }

    /// The sessions that were read from the log begin `now`, and the delays go on.
    fn start_timers(&mut self, now: Duration, clocks: Clocks) {
        // A clock that is behind the former leader's must not prolong a delay beyond what was left of it.
        let wall = clocks.wall_at(now).max(self.storage.time);
        let stored = core::mem::take(&mut self.runs);
        for (range, mut run) in stored.within(ALL_OFFSETS) {
            if let State::Delayed(until) = &mut run.state {
                *until = now + until.saturating_sub(wall);
            }
            self.runs.insert(range, run);
        }
        for member in self.members.values_mut() {
            member.expires_at = now + RECONNECT_GRACE + member.session_timeout;
        }
    }

    /// Acknowledges the offsets of `range`, and frees what was kept for them.
    pub(crate) fn acknowledge(&mut self, range: Range<Offset>) {
        assert!(
            range.start <= self.next,
            "a group skips no offset when it acknowledges"
        );
        self.storage.is_due |= self.runs.update(range.clone(), |_| None) || range.end > self.next;
        self.next = self.next.max(range.end);
        self.drop_acknowledged_batches(range);
    }

    /// Drops the batches that overlap `range` and have only acknowledged records, or scheduled ones that the log has.
    pub(crate) fn drop_acknowledged_batches(&mut self, range: Range<Offset>) {
        let has_log = self.has_log();
        let is_done = |part: Range<Offset>| {
            part.end <= self.next
                && self.runs.within(part.clone()).next().is_none()
                && (has_log || !self.schedule.overlaps(part))
        };
        self.records.prune(range.clone(), is_done);
        self.requests.prune(range, is_done);
    }

    /// Makes `offset` the group's position, and forgets all attempts. `start` has led to that offset at the time `wall`.
    pub(crate) fn reset(
        &mut self,
        start: Start,
        offset: Offset,
        wall: Duration,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        // A former leader's member may come back, and the acks that it sends again would leave records out of the replay.
        if self.members.values().any(|member| !member.is_leaving) {
            return Err(GroupRefusal::HasMembers);
        }
        self.close(context);
        self.next = offset;
        self.began_at = None;
        self.former_gap = None;
        self.config.start = None;
        self.begins_at = time_of(start, wall);
        self.last_holder = None;
        self.sent_to = Offset::ZERO;
        self.handover = Handover::default();
        self.ancestor_wait = AncestorWait::NotBegun;
        self.runs = Runs::default();
        self.schedule = Schedule::default();
        self.search = Search::new();
        self.requests = Requests::default();
        self.orphaned_gap = UnconfirmedGap::default();
        self.members.clear();
        self.storage.reset();
        Ok(())
    }

    /// Wakes the members of a group that is deleted or reset, and detaches its cursor.
    pub(crate) fn close(&mut self, context: &mut Context<'_>) {
        for member in self.members.values_mut() {
            member.wake(context);
        }
        self.records.detach(context);
    }

    /// Bytes of memory, without those of kept batches. Each unacknowledged record counts as a run, because a settlement may make it
    /// one and cannot be refused.
    pub(crate) fn bytes(&self) -> u64 {
        let runs = self
            .runs
            .active_runs()
            .max(self.runs.active_records().min(MAX_UNACKNOWLEDGED) as usize);
        let ranges = runs + self.requests.len();
        (1 + self.members.len() as u64) * GROUP_ENTRY_BYTES
            + ranges as u64 * RANGE_BYTES
            + self.postponed_bytes()
    }

    /// Drops kept batches until `bytes` are freed, and returns how many were.
    pub(crate) fn release_memory(&mut self, bytes: u64) -> u64 {
        if bytes == 0 {
            return 0;
        }
        let connections = self
            .members
            .values()
            .filter_map(|member| member.connection.as_ref());
        let outboxes = connections.clone().flat_map(|connection| &connection.outbox.jobs);
        let mut unsent = Vec::from_iter(outboxes.map(|jobs| jobs.range.start));
        // An isolated record that a member is fetching stays too. Otherwise that member's task would read it from the log again and
        // again.
        let is_fetched = connections.clone().any(|connection| connection.fetches > 0);
        if is_fetched && let Some((range, _)) = self.fetchable() {
            unsent.push(range.start);
        }
        unsent.sort_unstable();
        let is_unsent = |range: &Range<Offset>| {
            let first = unsent.get(unsent.partition_point(|offset| *offset < range.start));
            first.is_some_and(|offset| range.contains(offset))
        };
        let policy = self.config.window.map(|(policy, _)| policy);
        self.records.release(bytes, |range| {
            let has_not_failed = |(_, run): (_, Run)| run.is_held() || run.failures == 0;
            // The rest of a batch that has left the window exists nowhere else. Under `block`, only failed records may be lost.
            is_unsent(&range)
                || (policy.is_some() && range.end > self.next)
                || (policy == Some(SlowPolicy::Block) && self.runs.within(range).any(has_not_failed))
        })
    }

    pub(crate) fn report(&self, name: &SubscriptionName, tail: Offset) -> GroupReport {
        let present = self.members.iter().filter(|(_, member)| member.is_present());
        let runs = self.runs.within(ALL_OFFSETS).map(|(_, run)| run);
        let open = runs.filter(|run| !matches!(run.state, State::Postponed(_)));
        let unacknowledged = self.runs.records() - self.runs.later_records();
        let due = self.schedule.due_records(self.wall_millis());
        let scheduled = self.schedule.records().saturating_sub(due);
        GroupReport {
            name: name.clone(),
            kind: self.config.kind,
            users: self.users,
            generation: self.config.generation,
            members: present.map(|(id, _)| *id).collect(),
            position: self.position().min(tail),
            next: self.next.min(tail),
            lag: unacknowledged + due + self.next.distance_to(tail),
            postponed: self.runs.later_records() + scheduled,
            unacknowledged,
            highest_attempt: open.map(Run::attempt).max().unwrap_or(0),
            redeliveries: self.redeliveries,
            stuck_key: self.stuck_key(tail),
            awaited_ancestor: self.awaited_ancestor(),
        }
    }
}

/// The time of the first records that a group gets, if it takes this start at the time `wall`.
fn time_of(start: Start, wall: Duration) -> Option<Nanos> {
    match start {
        Start::Latest => Some(to_nanos(wall)),
        Start::Time(time) => Some(time),
        Start::Earliest | Start::Offset(_) => None,
    }
}
