//! The consumer groups of one shard. A group is one cursor that several members read: each record goes to one of them, and stays
//! *unacknowledged* until a member acks it.
//!
//! This file has the table of groups, and the rules for their creation and deletion. [`GroupAccess`](crate::GroupAccess) has the
//! operations. All times named `now` come from a monotonic clock.
//!
//! # The parts of a group
//! Each part owns its state, and imports only from the rows above its own.
//!
//! | module | what it owns |
//! |---|---|
//! | `ledger` | which offsets are unacknowledged, and how much of that the log has |
//! | `header`, `members`, `records`, `limits`, `timer` | settings and origin; sessions, credit and outboxes; the bytes; memory pressure; the time |
//! | `last_errors`, `backlog`, `progress` | only for reports: why jobs have failed; which waiting jobs are due; when one was last finished |
//! | `queue` | all of these together, and the steps that involve several |
//! | `kind` | shared, ordered or responders: their state, and how each dispatches |
//! | `group` | a queue and its kind, with the operations of members |
//! | `view` | nothing; it tells the state of each job, and why the group has stopped |
//! | `stored`, and this file | the entries in the log, and the table of groups |
//!
//! # What always holds
//! - Each offset that a group has dispatched is acknowledged, waits in the schedule, or is in exactly one run, which one member holds
//!   or which waits.
//! - A gap is dispatched like a record, and counts as acknowledged once it was written to a member. It is sent again if that
//!   member does not confirm it.
//! - The stored state never has a record as acknowledged before a member has acknowledged it. A crash can therefore repeat records,
//!   but not skip them.

mod allowance;
mod backlog;
mod clocks;
mod config;
mod consumer;
mod context;
mod failed_jobs;
mod group;
mod header;
mod kind;
mod last_errors;
mod ledger;
mod limits;
mod members;
mod missed;
mod output;
mod progress;
mod queue;
mod records;
mod refusal;
mod report;
mod stored;
mod timer;
mod users;
mod view;

use alloc::{collections::BTreeMap, vec::Vec};
use core::{ops::Range, time::Duration};

use felix_wire::{
    GROUP_IS_NEW_FOR, Generation, MemberId, Nanos, Offset, SlowPolicy, Start, SubscriptionName,
};

use crate::transactions::ReaderStart;
pub use allowance::GroupLogLimits;
pub use backlog::CountedJobs;
use clocks::{Clocks, since_1970};
pub use config::{GroupConfig, GroupLookup};
pub use consumer::{Consumer, ConsumerId};
pub(crate) use context::Context;
pub use failed_jobs::FailedJobs;
pub use group::{Choice, Demand, FoundJob, NotRedriven, Redrive, Repair, Taken, TakenJobs};
pub(crate) use group::{Group, Job, Session};
use header::{Header, Origin, time_of};
pub(crate) use kind::Requests;
pub use kind::StuckKeyReport;
pub use output::{MemberOutput, MemberProgress, MemoryPressure};
pub(crate) use queue::Queue;
pub use records::{FailedRecords, Missed, PartlyFailedBatch, StallLimit};
pub use refusal::GroupRefusal;
pub use report::{GroupReport, OrderReport, RetryReport};
pub use stored::{GROUPS_SPLIT_BYTES, JobRun, ScheduledJobs, UnfinishedJobs};
pub(crate) use stored::{has_share_group, restored};
pub use users::Users;
pub use view::{GroupView, JobOrder, JobSelection, JobState, JobStatus, ShardCondition, StopReason};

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
/// Bytes of memory for a run or a batch of requests: its entries in trees whose nodes may be half empty.
const RANGE_BYTES: u64 = 192;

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
            let mut config = *group.config();
            if now >= group.created_at() + GROUP_IS_NEW_FOR {
                config.start = None;
            }
            config
        });
        GroupLookup {
            group,
            begins_at: self
                .groups
                .get(name)
                .and_then(|group| group.queue().header.origin().begins_at),
            deleted: Generation(self.deleted),
        }
    }

    /// For how long this shard has had a group.
    pub fn age(&self, name: &SubscriptionName, now: Duration) -> Option<Duration> {
        Some(now.saturating_sub(self.groups.get(name)?.created_at()))
    }

    /// Whether there is no room for another group.
    pub fn is_full(&self) -> bool {
        self.groups.len() >= MAX_GROUPS
    }

    /// The offset below which a group of this generation has acknowledged all records. That may not be stored yet.
    pub fn position(&self, name: &SubscriptionName, generation: Generation) -> Option<Offset> {
        let group = self.groups.get(name)?;
        (group.config().generation >= generation).then(|| group.position())
    }

    /// The stream's number of shards when a group got its first member here. The [start](GroupConfig::start) of a new group is meant
    /// for those.
    pub fn first_shards(&self, name: &SubscriptionName) -> Option<u32> {
        self.groups.get(name)?.first_shards()
    }

    /// The groups for the next incarnation of a memory shard, each with the time of its latest operation. They have no start, so their
    /// members get a gap there.
    pub fn successors(&self) -> impl Iterator<Item = (SubscriptionName, GroupConfig, Duration)> {
        self.groups.iter().map(|(name, group)| {
            let config = GroupConfig {
                start: None,
                ..*group.config()
            };
            (name.clone(), config, group.queue().timer.now())
        })
    }

    /// Whether a group has this member, connected or not.
    pub fn has_member(&self, name: &SubscriptionName, member: MemberId) -> bool {
        self.groups
            .get(name)
            .is_some_and(|group| group.queue().members.get(member).is_some())
    }

    /// The number of a group's members, connected or not.
    pub fn member_count(&self, name: &SubscriptionName) -> usize {
        let group = self.groups.get(name);
        group.map_or(0, |group| group.queue().members.len())
    }

    /// The offsets for which a group needs a [`CutoffFilter`](crate::CutoffFilter). It gets lower ones only again, as by a redrive.
    pub fn below_cutoff(&self, name: &SubscriptionName) -> Range<Offset> {
        self.groups
            .get(name)
            .map(|group| group.queue().ledger.next()..group.queue().header.origin().cutoff)
            .unwrap_or_default()
    }

    /// The horizon of the snapshot with which a group has begun; see [`SnapshotCursor::begun_at`](crate::SnapshotCursor::begun_at).
    pub fn first_horizon(&self, name: &SubscriptionName) -> Offset {
        self.groups
            .get(name)
            .map_or(Offset::ZERO, |group| group.queue().header.origin().first_horizon)
    }

    /// See [`Shard::lower_first_horizons`](crate::Shard::lower_first_horizons).
    pub(crate) fn lower_first_horizons(&mut self, offset: Offset) {
        for queue in self.groups.values_mut().map(Group::queue_mut) {
            self.is_live |= queue
                .header
                .lower_first_horizon(offset, queue.ledger.storage_mut());
        }
    }

    /// Who has used a group; the default if the shard lacks it.
    pub fn users(&self, name: &SubscriptionName) -> Users {
        let group = self.groups.get(name);
        group
            .map(|group| group.queue().header.users())
            .unwrap_or_default()
    }

    /// The groups that share consumers have used.
    pub fn share_groups(&self) -> impl Iterator<Item = &SubscriptionName> {
        self.groups.keys().filter(|name| self.users(name) != Users::Felix)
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
            group.queue_mut().ledger.storage_mut().expect_older_leader();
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
            Some(known) if known.config().generation >= config.generation => return Ok(()),
            // Either a deletion has not reached this shard, or shard 0 has lost the group. In the second case nothing may be skipped.
            Some(former) => {
                let origin = former.queue().header.origin();
                start = start.min(former.position());
                cutoff = cutoff.min(origin.cutoff.max(former.position()));
                first_horizon = first_horizon.min(origin.first_horizon);
                former.close(context);
            }
            None if is_full => return Err(GroupRefusal::TooManyGroups),
            None => {}
        }
        self.is_live = true;
        self.tombstones.retain(|deleted| deleted != name);
        let origin = Origin {
            begins_at: config
                .start
                .and_then(|start| time_of(start, self.clocks.wall_at(now))),
            first_horizon,
            cutoff,
        };
        let group = Group::create(Header::new(config, users, origin), start, now);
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
        let ReaderStart { from, cutoff } = context.transactions.reader_start(start, offset);
        let origin = Origin {
            begins_at: time_of(start, self.clocks.wall_at(now)),
            first_horizon: context.first_horizon(from, self.log_start),
            cutoff,
        };
        self.advanced(name, now, context)?.reset(from, origin, context)
    }

    /// See [`GroupAccess::delete`](crate::GroupAccess::delete).
    pub(crate) fn delete(
        &mut self,
        name: &SubscriptionName,
        up_to: Generation,
        context: &mut Context<'_>,
    ) -> Option<Generation> {
        if self.groups.get(name)?.config().generation > up_to {
            return None;
        }
        let mut group = self.groups.remove(name)?;
        group.close(context);
        group
            .queue_mut()
            .take_missed(name, context, &mut self.missed_by_deleted);
        self.is_live = true;
        self.deleted = self.deleted.max(group.config().generation.0);
        if group.queue().header.has_log() {
            self.tombstones.push(name.clone());
        }
        Some(group.config().generation)
    }

    /// See [`GroupAccess::tick`](crate::GroupAccess::tick).
    pub(crate) fn tick(&mut self, now: Duration, context: &mut Context<'_>) {
        self.is_live |= !self.is_empty();
        self.groups.retain(|_, group| {
            group.advance(now, self.clocks, context);
            group.tick(context);
            !group.is_abandoned(now)
        });
    }

    /// See [`GroupAccess::take_partly_failed`](crate::GroupAccess::take_partly_failed).
    pub(crate) fn take_partly_failed(&mut self) -> Vec<(SubscriptionName, PartlyFailedBatch)> {
        let mut all = Vec::new();
        for (name, group) in &mut self.groups {
            let batches = group.take_partly_failed();
            all.extend(batches.into_iter().map(|whole| (name.clone(), whole)));
        }
        all
    }

    /// See [`GroupAccess::keep_failed_records`](crate::GroupAccess::keep_failed_records).
    pub(crate) fn keep_failed_records(&mut self, name: &SubscriptionName, failed: FailedRecords) {
        if let Some(group) = self.groups.get_mut(name) {
            group.queue_mut().records.replace(failed);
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
            let queue = group.queue_mut();
            let blocks = queue.header.policy() == Some(SlowPolicy::Block);
            if blocks && queue.records.has_stalled(limit, now, context) {
                queue.records.detach(context);
                stalled.push(name.clone());
            }
        }
        stalled
    }

    /// The tail has advanced: there are new records, or a control batch is synced.
    pub(crate) fn on_synced(&mut self, context: &mut Context<'_>) {
        for group in self.groups.values_mut() {
            let queue = group.queue_mut();
            queue.members.confirm_stored(queue.ledger.storage(), context);
            group.dispatch(context);
        }
    }

    /// The part of [`Shard::control_bytes`](crate::Shard::control_bytes) that postponed, scheduled and redriven records take.
    pub fn postponed_bytes(&self) -> u64 {
        self.groups
            .values()
            .map(|group| group.queue().postponed_bytes())
            .sum()
    }

    /// Bytes of the batches that the groups keep for dispatch and redelivery.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.groups
            .values()
            .map(|group| group.queue().records.bytes())
            .sum()
    }

    /// Drops kept batches until `bytes` are freed. On a memory stream, their records become a gap if they are redelivered.
    pub(crate) fn release_memory(&mut self, mut bytes: u64) {
        for group in self.groups.values_mut() {
            bytes = bytes.saturating_sub(group.release_memory(bytes));
        }
    }
}
