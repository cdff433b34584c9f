//! The consumer groups of one shard. A group is one cursor that several members read: each record goes to one of them, and stays
//! *unacknowledged* until a member acks it.
//!
//! This file has the table of groups, and the rules for their creation and deletion. [`GroupAccess`](crate::GroupAccess) has the
//! operations. All times named `now` come from a monotonic clock.
//!
//! # What always holds
//! - Each offset below a group's `next` is acknowledged, waits in the schedule (`schedule.rs`), or is in exactly one run (`runs.rs`),
//!   which one member holds or which waits.
//! - A gap is dispatched like a record, and counts as acknowledged once it was written to a member. It is sent again if that
//!   member does not confirm it.
//! - The stored state never has a record as acknowledged before a member has acknowledged it. A crash can therefore repeat records,
//!   but not skip them.

mod allowance;
mod clocks;
mod compacted;
mod failed_jobs;
mod group;
mod kind;
mod ledger;
mod members;
mod missed;
mod output;
mod postponed;
mod records;
mod stored;
mod users;

use alloc::{collections::BTreeMap, vec::Vec};
use core::{ops::Range, time::Duration};

use felix_wire::{
    ErrorCode, GROUP_IS_NEW_FOR, Generation, GroupKind, MemberId, Nanos, Offset, ShardId, SlowPolicy, Start,
    SubscriptionName,
};

use crate::transactions::ReaderStart;
pub use allowance::GroupLogLimits;
use clocks::{Clocks, since_1970};
pub use failed_jobs::FailedJobs;
pub use group::redrive::{NotRedriven, Redrive};
pub use group::session::hosted::{Choice, Demand, Taken, TakenJobs};
pub(crate) use group::{Context, Group};
pub use kind::order::key_order::StuckKeyReport;
pub use members::member::{Consumer, ConsumerId};
pub use missed::Missed;
pub use output::{MemberOutput, MemberProgress, MemoryPressure};
pub use records::failed_records::{FailedRecords, PartlyFailedBatch};
pub use records::stall::StallLimit;
pub use stored::{GROUPS_SPLIT_BYTES, JobRun, ScheduledJobs, UnfinishedJobs};
pub(crate) use stored::{has_share_group, restored};
pub use users::Users;

/// Maximum number of groups of a stream.
pub const MAX_GROUPS: usize = 100;
/// Maximum number of members of a group.
pub const MAX_MEMBERS: usize = 1000;
/// At this number of unacknowledged records, a group gets no new ones from the shard. Redeliveries go on.
pub const MAX_UNACKNOWLEDGED: u64 = 10_000;
/// At this number of postponed records, members may postpone no more. They count only here until they are dispatched, as do redriven ones.
pub const MAX_POSTPONED: u64 = 100_000;
/// Maximum number of batches of requests that wait for replies in a shard.
pub const MAX_PENDING_REQUESTS: usize = 10_000;
/// Bytes of memory that a group counts without its members and records, and that each member counts.
pub const GROUP_ENTRY_BYTES: u64 = 1024;

/// While memory is short, this replaces a group's limits for unacknowledged and postponed records, for runs and for batches of requests.
const THROTTLED_LIMIT: usize = 256;
/// The same for records under [`MemoryPressure::Critical`]. They take about as much memory as the group and one member.
const CRITICAL_LIMIT: u64 = 8;
/// A group of a memory stream is deleted after this time without members.
const MAX_IDLE: Duration = Duration::from_secs(24 * 3600);

/// What shard 0 decides about a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Higher than that of every deleted group of this name.
    pub generation: Generation,
    /// How the members share the records.
    pub kind: GroupKind,
    /// For a memory stream, the slow-subscriber policy and the window in bytes. `None` for a stream with a log.
    pub window: Option<(SlowPolicy, u64)>,
    /// Where the group begins, while it is new. For an older group, see [`GroupLookup::begins_at`].
    pub start: Option<Start>,
}

/// What a shard knows about a group's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLookup {
    /// The group, if the shard has it.
    pub group: Option<GroupConfig>,
    /// The time of its first records, if its start was a time or the next record. A shard that hears of the group when it is no
    /// longer new begins there, or else at offset 0.
    pub begins_at: Option<Nanos>,
    /// The highest generation of any group that the shard has deleted.
    pub deleted: Generation,
}

impl GroupLookup {
    /// Decides from the lookup in shard 0 which group a member joins. `wanted` has the member's generation and settings.
    ///
    /// Generations rise only with deletions. So a generation above `deleted` that has no group was lost, not deleted, and a group that
    /// is created again after such a loss usually gets its former generation.
    pub fn resolve(&self, wanted: GroupConfig) -> Result<GroupConfig, GroupRefusal> {
        let is_first_join = wanted.generation == Generation::NEW;
        match self.group {
            Some(group) if is_first_join || wanted.generation >= group.generation => Ok(group),
            None if is_first_join => Ok(GroupConfig {
                generation: Generation(self.deleted.0.saturating_add(1)),
                ..wanted
            }),
            None if wanted.generation > self.deleted => Ok(GroupConfig {
                start: None,
                ..wanted
            }),
            Some(_) | None => Err(GroupRefusal::Unknown),
        }
    }
}

/// The state of a group in one shard, for the admin API and the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The group's name.
    pub name: SubscriptionName,
    /// Its kind.
    pub kind: GroupKind,
    /// Who has used it.
    pub users: Users,
    /// Its generation.
    pub generation: Generation,
    /// The members that have joined this leader, and whose sessions have not expired.
    pub members: Vec<MemberId>,
    /// All records below this offset are acknowledged.
    pub position: Offset,
    /// No record from this offset on has been dispatched.
    pub next: Offset,
    /// The offsets that are not acknowledged, dispatched or not, without [`Self::postponed`]. It is an upper limit, because control
    /// batches take offsets too.
    pub lag: u64,
    /// The records that wait for the time to which they were postponed or scheduled.
    pub postponed: u64,
    /// The other records that were dispatched and are not acknowledged.
    pub unacknowledged: u64,
    /// The highest attempt of these records; 0 if there are none.
    pub highest_attempt: u32,
    /// How many records this leader has dispatched again after a nack or the loss of a member.
    pub redeliveries: u64,
    /// What a member with key order has last reported.
    pub stuck_key: Option<StuckKeyReport>,
    /// The shard whose cut an ordered group has to reach before this added one dispatches.
    pub awaited_ancestor: Option<ShardId>,
}

/// Why an operation on a group is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupRefusal {
    /// The group does not exist with this generation.
    #[error("the group was deleted; open a new member to create it again")]
    Unknown,
    /// The stream has the maximum number of groups.
    #[error("the stream has reached its limit of {MAX_GROUPS} groups; delete one with `felix groups`")]
    TooManyGroups,
    /// The group has the maximum number of members, or the shard that of cursors.
    #[error(
        "the group has reached its limit of {MAX_MEMBERS} members, or the shard its limit of subscriptions; use fewer members, with \
         more tasks in each"
    )]
    TooManyMembers,
    /// The group is of this other kind.
    #[error(
        "the group is of the kind `{}`; open all its members in the same way, use another name, or delete the group",
        .0.as_str()
    )]
    KindMismatch(GroupKind),
    /// The member is no longer in the group through this QUIC stream.
    #[error("the member's session has expired, or it has joined on another stream; join again")]
    SessionExpired,
    /// A settlement names this offset, which was never dispatched.
    #[error("offset {0} was never delivered to this group; settle only the jobs that the member has got")]
    NotDelivered(Offset),
    /// A reply names this offset, which is no request.
    #[error("the record at offset {0} is not a request; ack it instead of replying")]
    NotARequest(Offset),
    /// Only a shared group postpones. An ordered one redrives too.
    #[error("a group of the kind `{}` cannot take records back for later; use a shared group", .0.as_str())]
    NotShared(GroupKind),
    /// A reset needs a group without members.
    #[error("the group has members; stop them before the reset")]
    HasMembers,
}

impl GroupRefusal {
    /// The error code for the client.
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::Unknown => ErrorCode::UnknownGroup,
            Self::TooManyGroups => ErrorCode::TooManyGroups,
            Self::TooManyMembers | Self::HasMembers => ErrorCode::TooManyMembers,
            Self::KindMismatch(_) | Self::NotShared(_) => ErrorCode::GroupKindMismatch,
            Self::SessionExpired => ErrorCode::SessionExpired,
            Self::NotDelivered(_) => ErrorCode::NotDelivered,
            Self::NotARequest(_) => ErrorCode::NotARequest,
        }
    }
}

/// The groups of one shard.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    groups: BTreeMap<SubscriptionName, Group>,
    /// See [`GroupLookup::deleted`].
    deleted: u64,
    /// Deleted groups that the log still has.
    tombstones: Vec<SubscriptionName>,
    /// What deleted groups had missed, until the caller takes it.
    missed_by_deleted: Vec<Missed>,
    /// The offset after the last control batch with groups.
    written_to: Offset,
    /// Set once a leader has used the table. From then on, control batches are written from the table, and no longer applied to it.
    is_live: bool,
    clocks: Clocks,
    /// The first offset of the log, as the caller has last told it.
    pub(crate) log_start: Offset,
}

impl Groups {
    /// The lowest offset that any group has not acknowledged.
    pub(crate) fn lowest_position(&self) -> Option<Offset> {
        self.groups.values().map(Group::position).min()
    }

    /// Whether the shard has no group.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// What the shard knows about a name.
    pub fn lookup(&self, name: &SubscriptionName, now: Duration) -> GroupLookup {
        let group = self.groups.get(name).map(|group| {
            let mut config = group.config;
            if now >= group.created_at + GROUP_IS_NEW_FOR {
                config.start = None;
            }
            config
        });
        GroupLookup {
            group,
            begins_at: self.groups.get(name).and_then(|group| group.begins_at),
            deleted: Generation(self.deleted),
        }
    }

    /// For how long this shard has had a group.
    pub fn age(&self, name: &SubscriptionName, now: Duration) -> Option<Duration> {
        Some(now.saturating_sub(self.groups.get(name)?.created_at))
    }

    /// Whether there is no room for another group.
    pub fn is_full(&self) -> bool {
        self.groups.len() >= MAX_GROUPS
    }

    /// The offset below which a group of this generation has acknowledged all records. That may not be stored yet.
    pub fn position(&self, name: &SubscriptionName, generation: Generation) -> Option<Offset> {
        let group = self.groups.get(name)?;
        (group.config.generation >= generation).then(|| group.position())
    }

    /// The stream's number of shards when a group got its first member here. The [start](GroupConfig::start) of a new group is meant
    /// for those.
    pub fn first_shards(&self, name: &SubscriptionName) -> Option<u32> {
        self.groups.get(name)?.first_shards
    }

    /// The groups for the next incarnation of a memory shard, each with the time of its latest operation. They have no start, so their
    /// members get a gap there.
    pub fn successors(&self) -> impl Iterator<Item = (SubscriptionName, GroupConfig, Duration)> {
        self.groups.iter().map(|(name, group)| {
            let config = GroupConfig {
                start: None,
                ..group.config
            };
            (name.clone(), config, group.now())
        })
    }

    /// Whether a group has this member, connected or not.
    pub fn has_member(&self, name: &SubscriptionName, member: MemberId) -> bool {
        self.groups
            .get(name)
            .is_some_and(|group| group.members.contains_key(&member))
    }

    /// The offsets for which a group needs a [`CutoffFilter`](crate::CutoffFilter). It gets lower ones only again, as by a redrive.
    pub fn below_cutoff(&self, name: &SubscriptionName) -> Range<Offset> {
        self.groups
            .get(name)
            .map(|group| group.next..group.cutoff)
            .unwrap_or_default()
    }

    /// The horizon of the snapshot with which a group has begun; see [`SnapshotCursor::begun_at`](crate::SnapshotCursor::begun_at).
    pub fn first_horizon(&self, name: &SubscriptionName) -> Offset {
        self.groups
            .get(name)
            .map_or(Offset::ZERO, |group| group.first_horizon)
    }

    /// The state of each group, sorted by name. `tail` is the shard's.
    pub fn reports(&self, tail: Offset) -> impl Iterator<Item = GroupReport> {
        self.groups
            .iter()
            .map(move |(name, group)| group.report(name, tail))
    }

    /// See [`GroupAccess::set_wall_time`](crate::GroupAccess::set_wall_time).
    pub(crate) const fn set_wall_time(&mut self, wall: Nanos, now: Duration) {
        self.clocks = Clocks {
            monotonic: now,
            wall: since_1970(wall),
        };
    }

    /// See [`GroupAccess::expect_older_leaders`](crate::GroupAccess::expect_older_leaders).
    pub(crate) fn expect_older_leaders(&mut self) {
        for group in self.groups.values_mut() {
            group.handover.follows_older_leader = true;
        }
    }

    /// A group, after its timers have run up to `now`.
    pub(crate) fn advanced(
        &mut self,
        name: &SubscriptionName,
        now: Duration,
        context: &mut Context<'_>,
    ) -> Result<&mut Group, GroupRefusal> {
        self.is_live = true;
        let group = self.groups.get_mut(name).ok_or(GroupRefusal::Unknown)?;
        group.advance(now, self.clocks, context);
        Ok(group)
    }

    /// See [`GroupAccess::create`](crate::GroupAccess::create).
    pub(crate) fn create(
        &mut self,
        users: Users,
        name: &SubscriptionName,
        config: GroupConfig,
        offset: Offset,
        now: Duration,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let is_full = self.is_full();
        let wanted = config.start.unwrap_or(Start::Offset(offset));
        let ReaderStart {
            from: mut start,
            mut cutoff,
        } = context.transactions.reader_start(wanted, offset);
        // A group without a start may be one that the shard has lost, and may have got any record.
        let mut first_horizon = match config.start {
            Some(_) => context.first_horizon(start, self.log_start),
            None => Offset::ZERO,
        };
        match self.groups.get_mut(name) {
            Some(known) if known.config.generation >= config.generation => return Ok(()),
            // Either a deletion has not reached this shard, or shard 0 has lost the group. In the second case nothing may be skipped.
            Some(former) => {
                start = start.min(former.position());
                cutoff = cutoff.min(former.cutoff.max(former.position()));
                first_horizon = first_horizon.min(former.first_horizon);
                former.close(context);
            }
            None if is_full => return Err(GroupRefusal::TooManyGroups),
            None => {}
        }
        self.is_live = true;
        self.tombstones.retain(|deleted| deleted != name);
        let mut group = Group::create(config, start, now, self.clocks);
        group.users = users;
        group.first_horizon = first_horizon;
        group.cutoff = cutoff;
        self.groups.insert(name.clone(), group);
        Ok(())
    }

    /// See [`GroupAccess::reset`](crate::GroupAccess::reset).
    pub(crate) fn reset(
        &mut self,
        name: &SubscriptionName,
        start: Start,
        offset: Offset,
        now: Duration,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let wall = self.clocks.wall_at(now);
        let ReaderStart { from, cutoff } = context.transactions.reader_start(start, offset);
        let first_horizon = context.first_horizon(from, self.log_start);
        let group = self.advanced(name, now, context)?;
        group.reset(start, from, wall, context)?;
        group.cutoff = cutoff;
        group.first_horizon = first_horizon;
        Ok(())
    }

    /// See [`GroupAccess::delete`](crate::GroupAccess::delete).
    pub(crate) fn delete(
        &mut self,
        name: &SubscriptionName,
        up_to: Generation,
        context: &mut Context<'_>,
    ) -> Option<Generation> {
        if self.groups.get(name)?.config.generation > up_to {
            return None;
        }
        let mut group = self.groups.remove(name)?;
        group.close(context);
        group.take_missed(name, context, &mut self.missed_by_deleted);
        self.is_live = true;
        self.deleted = self.deleted.max(group.config.generation.0);
        if group.has_log() {
            self.tombstones.push(name.clone());
        }
        Some(group.config.generation)
    }

    /// See [`GroupAccess::tick`](crate::GroupAccess::tick).
    pub(crate) fn tick(&mut self, now: Duration, context: &mut Context<'_>) {
        self.is_live |= !self.is_empty();
        self.groups.retain(|_, group| {
            group.advance(now, self.clocks, context);
            group.tidy_sent_records(context);
            group.dispatch(context);
            group.tidy_schedule();
            group.drop_postponed_batches();
            group
                .records
                .compact(&group.runs, &group.schedule, group.next, group.sent_to);
            group.has_log() || !group.members.is_empty() || now < group.idle_since + MAX_IDLE
        });
    }

    /// See [`GroupAccess::take_partly_failed`](crate::GroupAccess::take_partly_failed).
    pub(crate) fn take_partly_failed(&mut self) -> Vec<(SubscriptionName, PartlyFailedBatch)> {
        let mut all = Vec::new();
        for (name, group) in &mut self.groups {
            let batches = group.records.take_partly_failed(
                true,
                &group.runs,
                &group.schedule,
                group.next,
                group.sent_to,
            );
            all.extend(batches.into_iter().map(|whole| (name.clone(), whole)));
        }
        all
    }

    /// See [`GroupAccess::keep_failed_records`](crate::GroupAccess::keep_failed_records).
    pub(crate) fn keep_failed_records(&mut self, name: &SubscriptionName, failed: FailedRecords) {
        if let Some(group) = self.groups.get_mut(name) {
            group.records.replace(failed);
        }
    }

    /// Makes the groups whose stall timeout has expired drop their cursors and batches, and returns their names.
    pub(crate) fn detach_stalled(
        &mut self,
        limit: Option<StallLimit>,
        now: Duration,
        context: &mut Context<'_>,
    ) -> Vec<SubscriptionName> {
        let mut stalled = Vec::new();
        for (name, group) in &mut self.groups {
            let blocks = matches!(group.config.window, Some((SlowPolicy::Block, _)));
            if blocks && group.records.has_stalled(limit, now, context) {
                group.records.detach(context);
                stalled.push(name.clone());
            }
        }
        stalled
    }

    /// The tail has advanced: there are new records, or a control batch is synced.
    pub(crate) fn on_synced(&mut self, context: &mut Context<'_>) {
        for group in self.groups.values_mut() {
            group.confirm_stored(context);
            group.dispatch(context);
        }
    }

    /// The part of [`Shard::control_bytes`](crate::Shard::control_bytes) that postponed, scheduled and redriven records take.
    pub fn postponed_bytes(&self) -> u64 {
        self.groups.values().map(Group::postponed_bytes).sum()
    }

    /// Bytes of the batches that the groups keep for dispatch and redelivery.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.groups.values().map(|group| group.records.bytes()).sum()
    }

    /// Drops kept batches until `bytes` are freed. On a memory stream, their records become a gap if they are redelivered.
    pub(crate) fn release_memory(&mut self, mut bytes: u64) {
        for group in self.groups.values_mut() {
            bytes = bytes.saturating_sub(group.release_memory(bytes));
        }
    }
}
