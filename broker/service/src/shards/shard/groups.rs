//! The consumer groups of one shard: their creation, deletion and storage, and the joins of their members.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_admin::state_allowance;
use felix_core::{
    Consumer, ConsumerId, FailedJobs, GROUP_ENTRY_BYTES, GroupAccess, GroupConfig, GroupLogLimits,
    GroupLookup, GroupRefusal, GroupReport, NotRedriven, Redrive, Requester, StallLimit, Users,
};
use felix_wire::{ErrorCode, Generation, JoinGroup, Nanos, Offset, Start, SubscriptionName};
use tokio::sync::Notify;

use super::{ControlStateError, Ended, Membership, ShardHandle};
use crate::base::{clock::Clock, session_clock::SessionClock};

/// The log does not have hosted members, so they all look new after a failover, when other shards may hold all the memory for groups.
/// Their sessions bound their number.
const ASSURED_HOSTED_MEMBERS: usize = 2;

/// Why an operation on a group has failed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum GroupError {
    #[error(transparent)]
    Refused(#[from] GroupRefusal),
    #[error(
        "the broker has no memory for another group; delete one with `felix groups`, or give the broker more memory"
    )]
    NoMemoryForGroup,
    #[error("the broker has no memory for another member; use fewer members, or give the broker more memory")]
    NoMemoryForMember,
    #[error("the stream was deleted, or the shard has a new incarnation")]
    StreamEnded,
    /// The log cannot store the group, or the term is over.
    #[error(transparent)]
    Log(ControlStateError),
}

impl GroupError {
    pub(crate) const fn code(self) -> ErrorCode {
        match self {
            Self::Refused(refusal) => refusal.code(),
            Self::NoMemoryForGroup => ErrorCode::TooManyGroups,
            Self::NoMemoryForMember => ErrorCode::TooManyMembers,
            Self::StreamEnded => ErrorCode::StreamEnded,
            Self::Log(error) => error.code(),
        }
    }
}

impl From<Ended> for GroupError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Incarnation => Self::StreamEnded,
            Ended::Term => Self::Log(ControlStateError::NotLeader),
        }
    }
}

impl ShardHandle {
    /// The state of each group, sorted by name. There are none once the term is over.
    pub(crate) fn group_reports(&self) -> Vec<GroupReport> {
        self.read_core(|core| core.groups().reports(core.tail()).collect())
    }

    /// Passes [`felix_core::Groups::failed_jobs`] to `read`.
    pub(crate) fn read_failed_jobs<T: Default>(
        &self,
        now: Duration,
        read: impl FnOnce(&mut dyn Iterator<Item = FailedJobs<'_>>) -> T,
    ) -> T {
        self.read_core(|core| read(&mut core.groups().failed_jobs(core.tail(), now)))
    }

    /// Whether the shard has a group. It has none once the term is over.
    pub(crate) fn has_groups(&self) -> bool {
        self.read_core(|core| !core.groups().is_empty())
    }

    /// See [`felix_core::Shard::flush_failures`].
    pub(crate) fn flush_failures(&self) {
        if let Ok(locked) = self.lock_served() {
            locked.update(|backend| backend.client_access().flush_failures());
        }
    }

    /// See [`GroupAccess::set_wall_time`], [`GroupAccess::expect_older_leaders`] and [`GroupAccess::set_log_limits`].
    /// `now` is the monotonic time.
    pub(crate) fn prepare_groups(
        &self,
        wall: Nanos,
        now: Duration,
        expects_older_leaders: bool,
    ) -> Result<(), GroupError> {
        // Groups must not be touched while recovery still replays them.
        self.check_group_log()?;
        let limits = self.disk_log().map(|log| {
            let retention = log.retention();
            GroupLogLimits {
                allowance: state_allowance(retention.bytes),
                retention_age: retention.age,
                first_offset: log.status().offsets.start,
            }
        });
        self.lock_served()?.update(|backend| {
            let mut groups = backend.client_access().groups(now);
            groups.set_wall_time(wall);
            if expects_older_leaders {
                groups.expect_older_leaders();
            }
            if let Some(limits) = &limits {
                groups.set_log_limits(limits);
            }
        });
        Ok(())
    }

    /// See [`felix_core::Groups::lookup`].
    pub(crate) fn lookup_group(
        &self,
        name: &SubscriptionName,
        now: Duration,
    ) -> Result<GroupLookup, GroupError> {
        Ok(self.lock_served()?.core().groups().lookup(name, now))
    }

    /// Takes the [groups](felix_core::Groups::successors) of the memory shard that this one replaces, and whose memory becomes free.
    pub(crate) fn inherit_groups(&self, former: &Self) {
        for (name, config, now) in former.read_core(|core| Vec::from_iter(core.groups().successors())) {
            let users = former.read_core(|core| core.groups().users(&name));
            // A new shard has room for as many groups as the former one.
            self.with_groups(now, |groups| {
                groups.create_for(users, &name, config, Offset::ZERO)
            })
            .ok();
        }
    }

    /// See [`GroupAccess::create_for`]. The first member's join stores the group.
    pub(crate) fn create_group(
        &self,
        users: Users,
        name: &SubscriptionName,
        config: GroupConfig,
        start: Offset,
        now: Duration,
    ) -> Result<(), GroupError> {
        // The group's first member has to fit too.
        if !self.slot.memory.fits_control_state(2 * GROUP_ENTRY_BYTES) {
            return Err(GroupError::NoMemoryForGroup);
        }
        self.with_groups(now, |groups| groups.create_for(users, name, config, start))
    }

    /// Deletes a group whose generation is at most `up_to`, and waits until that is stored. Returns the generation, if there was such a
    /// group.
    pub(crate) async fn delete_group(
        &self,
        name: &SubscriptionName,
        up_to: Generation,
        now: Nanos,
    ) -> Result<Option<Generation>, GroupError> {
        self.check_group_log()?;
        // A deletion starts no timer, so it needs no time.
        let deleted = self.with_groups(Duration::ZERO, |groups| Ok(groups.delete(name, up_to)))?;
        self.store_groups(now).await?;
        Ok(deleted)
    }

    /// See [`GroupAccess::reset`]. Waits until the reset is stored.
    pub(crate) async fn reset_group(
        &self,
        name: &SubscriptionName,
        start: Start,
        from: Offset,
        wall: Nanos,
        now: Duration,
    ) -> Result<(), GroupError> {
        self.with_groups(now, |groups| groups.reset(name, start, from))?;
        self.store_groups(wall).await
    }

    /// See [`GroupAccess::redrive`].
    pub(crate) fn redrive_group(
        &self,
        name: &SubscriptionName,
        offsets: &[Offset],
        now: Duration,
    ) -> Result<NotRedriven, GroupError> {
        let redrive = Redrive {
            offsets,
            first_in_log: self.status().offsets.start,
            postponed_pressure: self.slot.memory.postponed_pressure(),
        };
        self.with_groups(now, |groups| groups.redrive(name, redrive))
    }

    /// See [`GroupAccess::tick`]. Returns the groups that have lost records by [`GroupAccess::drop_stalled_records`].
    pub(crate) fn tick_groups(&self, now: Duration, limit: StallLimit) -> Vec<SubscriptionName> {
        let limit = self.slot.memory.keeps_publishers_out().then_some(limit);
        if let Ok(locked) = self.lock_served() {
            return locked.update(|backend| {
                backend.client_access().groups(now).tick();
                backend.client_access().groups(now).drop_stalled_records(limit)
            });
        }
        Vec::new()
    }

    /// See [`GroupAccess::join`].
    pub(crate) fn join_group<'a>(
        &'a self,
        request: &JoinGroup,
        shards: u32,
        clock: &'a SessionClock,
    ) -> Result<Membership<'a>, GroupError> {
        let id = self.admit_member(request, 0)?;
        let membership = Membership {
            shard: self,
            consumer: self.with_groups(clock.now(), |groups| groups.join(id, request, shards))?,
            woken: Arc::default(),
            clock,
        };
        // No wake-up is missed, because the member's task begins with a poll.
        self.lock_served()?.add_member(id, &membership.woken);
        Ok(membership)
    }

    /// See [`GroupAccess::host`]. `woken` is notified for the member. The caller has to [disconnect](super::MemberView::disconnect) it.
    pub(crate) fn host_member(
        &self,
        request: &JoinGroup,
        shards: u32,
        woken: &Arc<Notify>,
        now: Duration,
    ) -> Result<Consumer, GroupError> {
        let id = self.admit_member(request, ASSURED_HOSTED_MEMBERS)?;
        let consumer = self.with_groups(now, |groups| groups.host(id, request, shards))?;
        // This fails only if the term is over, which has ended all members.
        self.lock_served()?.add_member(id, woken);
        Ok(consumer)
    }

    /// The first `assured` members of a group are admitted even if its memory is full.
    fn admit_member(&self, request: &JoinGroup, assured: usize) -> Result<ConsumerId, GroupError> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let has_place = self.read_core(|core| {
            let groups = core.groups();
            groups.has_member(&request.group, request.member) || groups.member_count(&request.group) < assured
        });
        if !has_place && !self.slot.memory.fits_control_state(GROUP_ENTRY_BYTES) {
            return Err(GroupError::NoMemoryForMember);
        }
        Ok(ConsumerId(NEXT_ID.fetch_add(1, Relaxed)))
    }

    /// Like [`Self::store_groups`], for callers that come often. It first waits for the control batches that are being synced, so all
    /// that have come meanwhile share the next one.
    pub(crate) async fn store_groups_together(&self, clock: Clock) -> Result<(), GroupError> {
        if self.disk_log().is_some() {
            self.control_synced()
                .await
                .map_err(|error| self.log_error(error))?;
        }
        self.store_groups(clock.now()).await
    }

    /// Waits until the log, if there is one, has synced all changes of the groups.
    pub(crate) async fn store_groups(&self, now: Nanos) -> Result<(), GroupError> {
        if self.disk_log().is_none() {
            return Ok(());
        }
        let stored = self.store_control_state(now);
        stored.await.map_err(|error| self.log_error(error))
    }

    /// See [`GroupAccess::owes_replies`].
    pub(crate) fn owes_replies(&self, requester: &Requester, now: Duration) -> bool {
        let owes = self.with_groups(now, |groups| Ok(groups.owes_replies(requester)));
        owes.unwrap_or(false)
    }

    /// See [`GroupAccess::set_requester_paused`].
    pub(crate) fn set_requester_paused(&self, requester: &Requester, is_paused: bool, now: Duration) {
        if let Ok(locked) = self.lock() {
            locked.update(|backend| {
                backend
                    .client_access()
                    .groups(now)
                    .set_requester_paused(requester, is_paused)
            });
        }
    }

    /// See [`GroupAccess::close_requester`].
    pub(crate) fn close_requester(&self, requester: &Requester, now: Duration) {
        if let Ok(locked) = self.lock() {
            locked.update(|backend| backend.client_access().groups(now).close_requester(requester));
        }
    }

    /// Fails if the shard has a log that cannot take changes.
    fn check_group_log(&self) -> Result<(), GroupError> {
        let checked = self.disk_log().map_or(Ok(()), |_| self.check_log());
        checked.map_err(|error| self.log_error(error))
    }

    fn log_error(&self, error: ControlStateError) -> GroupError {
        self.check_served()
            .map_or_else(GroupError::from, |()| GroupError::Log(error))
    }

    /// Changes the groups at the monotonic time `now`.
    pub(crate) fn with_groups<T>(
        &self,
        now: Duration,
        operation: impl FnOnce(&mut GroupAccess<'_>) -> Result<T, GroupRefusal>,
    ) -> Result<T, GroupError> {
        let locked = self.lock_served()?;
        let outcome = locked.update(|backend| operation(&mut backend.client_access().groups(now)));
        // The group may keep more batches than before, or a requester more replies.
        self.slot.memory.reclaim();
        Ok(outcome?)
    }
}
