//! Makes the consumers of a restored topic drop their positions in the former topic of that name.
//!
//! In a mere rebalance they would commit those positions, or keep them. So all members are removed, which most clients take as the loss
//! of their partitions. Until one session timeout after the restore, the group is *guarded* against two other reactions:
//!
//! - aiokafka commits once more without its id. So only members may commit.
//! - kafka-python may keep its position in a partition that it gets again. So a new member's first assignment is empty, and another
//!   rebalance follows.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;

use super::{ClassicGroup, Group, Groups, Now, Step, rebalance::Phase};
use crate::ErrorCode;

/// A consumer's assignment of version 0, without topics and without user data.
pub(super) const NO_PARTITIONS: Bytes = Bytes::from_static(&[0; 10]);
/// Other assignors, such as that of Kafka Streams, may need their user data in each assignment.
const PLAIN_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

#[derive(Debug)]
pub(super) struct RestoreGuard {
    /// When a restore was last known to be in progress.
    renewed_at: Duration,
    longest_session: Duration,
}

impl<W> Groups<W> {
    /// Extends the guards that have not expired. The caller repeats this while any stream is being restored, because a consumer retries its last
    /// commit for as long as one of its topics is missing.
    pub fn renew_restore_guards(&mut self, now: Now) {
        for group in self.groups.values_mut() {
            if let Group::Classic(group) = group
                && group.is_guarded(now)
                && let Some(guard) = &mut group.restore_guard
            {
                guard.renewed_at = now.session;
            }
        }
    }
}

impl<W> ClassicGroup<W> {
    pub(super) fn is_guarded(&self, now: Now) -> bool {
        self.restore_guard
            .as_ref()
            .is_some_and(|guard| now.session < guard.renewed_at + guard.longest_session)
    }

    /// Removes all members if one subscribes to this topic.
    pub(super) fn guard_restored(&mut self, topic: &str, step: &mut Step<'_, W>) {
        if !self
            .members
            .values()
            .any(|member| member.profile.topics.contains(topic))
        {
            return;
        }
        let sessions = self
            .members
            .values()
            .map(|member| member.profile.session_timeout());
        let longest_session = sessions.max().unwrap_or_default();
        for member_id in Vec::from_iter(self.members.keys().cloned()) {
            self.expel(&member_id, ErrorCode::UnknownMemberId, step);
        }
        self.begin_rebalance(step);
        self.advance(step);
        self.restore_guard = Some(RestoreGuard {
            renewed_at: step.now.session,
            longest_session,
        });
    }

    /// Empties the `assignments` of the members that may still have former positions.
    pub(super) fn withhold(&mut self, assignments: &mut BTreeMap<String, Bytes>) {
        self.withholds_partitions = false;
        if !PLAIN_ASSIGNORS.contains(&self.protocol.as_str()) {
            return;
        }
        for (id, member) in &self.members {
            if member.may_have_former_positions {
                assignments.insert(id.clone(), NO_PARTITIONS);
                self.withholds_partitions = true;
            }
        }
    }

    /// Whether all members have got their empty assignments, so that a rebalance can give them their partitions.
    pub(super) fn may_release_partitions(&self) -> bool {
        self.withholds_partitions
            && self.phase == Phase::Stable
            && !self
                .members
                .values()
                .any(|member| member.may_have_former_positions)
    }
}
