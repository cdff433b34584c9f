//! One member, and the steps by which it reaches its target.
//!
//! A member first gives up the partitions that are not in its target, and keeps its epoch until it reports that. Then it gets the group's
//! epoch, and each partition of its target as soon as no other member holds it.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use super::{Heartbeat, profile::Profile};
use crate::{
    ErrorCode,
    groups::Step,
    messages::consumer_group_heartbeat::{
        ConsumerGroupHeartbeatRequest, MemberUpdate, Partition, RESTARTING,
    },
};

/// Kafka's default of `group.consumer.session.timeout.ms`.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// Kafka's default of `group.consumer.heartbeat.interval.ms`.
const INTERVAL_MS: i32 = 5000;
/// The interval of a member that has not reached its target. A partition that moves is unread for about this long.
const REBALANCING_INTERVAL_MS: i32 = 500;

#[derive(Debug, Default)]
pub(in crate::groups) struct Member {
    profile: Profile,
    /// The size of the profile. It is cached, because the group's size is read often.
    profile_bytes: u64,
    pub(super) epoch: i32,
    /// The epoch that it had sent when it got the present one. It still has that if the response was lost.
    pub(super) former_epoch: i32,
    /// The partitions that it may read, each with the epoch in which it has got it.
    pub(super) assigned: BTreeMap<Partition, i32>,
    /// The same for those that it has to give up.
    pub(super) revoked: BTreeMap<Partition, i32>,
    pub(super) target: BTreeSet<Partition>,
    /// Whether it has reported the assigned partitions. Until then, each response has them.
    knows_assignment: bool,
    /// The version of the topics against which its pattern was matched.
    matched_version: Option<u64>,
    last_heartbeat: Duration,
    revoked_at: Duration,
    is_unstored: bool,
}

impl Member {
    /// A stored member, whose timeouts begin again.
    pub(super) fn loaded(profile: Profile, now: Duration) -> Self {
        Self {
            profile_bytes: profile.bytes(),
            profile,
            last_heartbeat: now,
            revoked_at: now,
            ..Self::default()
        }
    }

    pub(in crate::groups) const fn profile(&self) -> &Profile {
        &self.profile
    }

    pub(super) fn set_profile(&mut self, profile: Profile) {
        self.profile_bytes = profile.bytes();
        self.profile = profile;
        self.is_unstored = true;
    }

    /// Its memory without its partitions.
    pub(super) const fn bytes(&self) -> u64 {
        self.profile_bytes
    }

    /// The partitions that no other member may get.
    pub(super) fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoked.keys())
    }

    /// The epoch in which it has got a partition, if it holds that.
    pub(super) fn held_since(&self, partition: &Partition) -> Option<i32> {
        self.assigned
            .get(partition)
            .or_else(|| self.revoked.get(partition))
            .copied()
    }

    pub(super) fn has_reached_target(&self) -> bool {
        self.revoked.is_empty() && self.assigned.keys().eq(&self.target)
    }

    pub(super) fn has_expired(&self, now: Duration) -> bool {
        now >= self.last_heartbeat + SESSION_TIMEOUT
            || (!self.revoked.is_empty() && now >= self.revoked_at + self.profile.rebalance_timeout())
    }

    pub(super) fn pattern_to_match<'a>(
        &'a self,
        request: &'a ConsumerGroupHeartbeatRequest,
        version: u64,
    ) -> Option<&'a String> {
        let pattern = request.pattern.as_ref().unwrap_or(&self.profile.pattern);
        (*pattern != self.profile.pattern || self.matched_version != Some(version)).then_some(pattern)
    }

    /// A lost response does not fence a member, unless it claims a partition that it has given up.
    pub(super) fn check_epoch(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ErrorCode> {
        let epoch = request.membership.generation;
        let mut claimed = request.held.iter().flatten();
        if epoch == self.epoch
            || (epoch == self.former_epoch && claimed.all(|partition| self.held_since(partition).is_some()))
        {
            return Ok(());
        }
        Err(ErrorCode::FencedMemberEpoch)
    }

    /// Takes the next steps towards the target. `held` has the partitions of all members.
    pub(super) fn take_heartbeat(
        &mut self,
        heartbeat: &Heartbeat<'_>,
        group_epoch: i32,
        held: &mut BTreeSet<Partition>,
        now: Duration,
    ) {
        let request = heartbeat.request;
        self.last_heartbeat = now;
        // Topics for which there was no room are matched again.
        if let Some((version, matched)) = &heartbeat.matched
            && *matched == self.profile.matched
        {
            self.matched_version = Some(*version);
        }
        if let Some(reported) = &request.held {
            self.knows_assignment = !request.is_full() && self.assigned.keys().eq(reported);
            if !self.revoked.keys().any(|partition| reported.contains(partition)) {
                self.release(held);
            }
        }
        if !self.revoked.is_empty() {
            return;
        }
        self.revoke(now);
        // If the response with these partitions was lost, the member would see no change, and never report one.
        let mut reported = request.held.iter().flatten();
        if request.is_full() && reported.all(|partition| self.assigned.contains_key(partition)) {
            self.release(held);
        }
        if !self.revoked.is_empty() {
            return;
        }
        if self.epoch != group_epoch {
            self.former_epoch = request.membership.generation;
            self.epoch = group_epoch;
            self.is_unstored = true;
        }
        self.acquire(held);
    }

    /// Keeps the partitions of a static member that has stopped, for one session.
    pub(super) fn await_restart(&mut self, held: &mut BTreeSet<Partition>, now: Duration) {
        self.release(held);
        self.epoch = RESTARTING;
        self.former_epoch = RESTARTING;
        self.last_heartbeat = now;
        self.is_unstored = true;
    }

    pub(super) fn update(&self, member_id: String) -> MemberUpdate {
        MemberUpdate {
            member_id,
            epoch: self.epoch,
            interval_ms: if self.has_reached_target() {
                INTERVAL_MS
            } else {
                REBALANCING_INTERVAL_MS
            },
            assignment: (!self.knows_assignment).then(|| self.assigned.keys().copied().collect()),
        }
    }

    pub(super) fn store_if_changed<W>(&mut self, member_id: &str, step: &mut Step<'_, W>) {
        if mem::take(&mut self.is_unstored) {
            step.members_to_store.push((member_id.to_owned(), self.encode()));
        }
    }

    fn revoke(&mut self, now: Duration) {
        if self
            .assigned
            .keys()
            .all(|partition| self.target.contains(partition))
        {
            return;
        }
        let assigned = mem::take(&mut self.assigned).into_iter();
        (self.assigned, self.revoked) = assigned.partition(|(partition, _)| self.target.contains(partition));
        self.revoked_at = now;
        self.knows_assignment = false;
        self.is_unstored = true;
    }

    fn release(&mut self, held: &mut BTreeSet<Partition>) {
        for partition in mem::take(&mut self.revoked).keys() {
            held.remove(partition);
            self.is_unstored = true;
        }
    }

    fn acquire(&mut self, held: &mut BTreeSet<Partition>) {
        for partition in &self.target {
            if held.insert(*partition) {
                self.assigned.insert(*partition, self.epoch);
                self.knows_assignment = false;
                self.is_unstored = true;
            }
        }
    }
}
