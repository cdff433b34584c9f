//! Which commits a group of the consumer protocol accepts.

use std::collections::BTreeSet;

use super::{ConsumerGroup, Topics};
use crate::{ErrorCode, groups::Now, messages::member::Membership};

impl ConsumerGroup {
    pub(in crate::groups) fn admit_commit(
        &mut self,
        membership: &Membership,
        now: Now,
    ) -> Result<(), ErrorCode> {
        if membership.generation >= 0 || self.has_members() {
            let member = self
                .members
                .get(&membership.member.member_id)
                .ok_or(ErrorCode::UnknownMemberId)?;
            if membership.generation > member.epoch {
                return Err(ErrorCode::StaleMemberEpoch);
            }
        }
        self.used_at_ms = now.wall_ms;
        Ok(())
    }

    /// Checks the partitions of a commit that was admitted. A commit may cross a heartbeat, so an older epoch is good for the
    /// partitions that the member has held since then (KIP-1251).
    pub fn check_committed<'a>(
        &self,
        membership: &Membership,
        partitions: impl IntoIterator<Item = (&'a str, i32)>,
        topics: &dyn Topics,
    ) -> Result<(), ErrorCode> {
        let Some(member) = self.members.get(&membership.member.member_id) else {
            return Ok(());
        };
        let id_of = |name: &str| topics.find(name).map(|(id, _)| id);
        let holds_all = partitions.into_iter().all(|(name, index)| {
            let since = id_of(name).and_then(|id| member.held_since(&(id, index)));
            since.is_some_and(|since| since <= membership.generation)
        });
        if holds_all {
            return Ok(());
        }
        if membership.generation != member.epoch {
            return Err(ErrorCode::StaleMemberEpoch);
        }
        // Commits name their topics. A position in a deleted topic must not reach one that was created or restored under that name.
        let subscribed = BTreeSet::from_iter(member.profile().topics().filter_map(id_of));
        if member.held().any(|(topic, _)| !subscribed.contains(topic)) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        Ok(())
    }
}
