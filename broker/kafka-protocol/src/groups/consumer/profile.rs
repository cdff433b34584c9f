//! What a member has said of itself in its heartbeats, and which heartbeats are valid.

use std::{collections::BTreeSet, time::Duration};

use felix_wire::MAX_STREAM_NAME_BYTES;

use super::{Heartbeat, assignors::Assignor};
use crate::{
    ErrorCode, Refusal,
    groups::member::{ELEMENT_BYTES, MEMBER_BYTES, millis},
    messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, JOINING, RESTARTING},
};

/// Maximum length of a member's id and of its instance's id.
const MAX_ID_BYTES: usize = 255;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::groups) struct Profile {
    pub(super) instance_id: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) assignor: Option<Assignor>,
    pub(super) topic_names: BTreeSet<String>,
    /// Empty for none.
    pub(super) pattern: String,
    /// The topics that match the pattern.
    pub(super) matched: BTreeSet<String>,
}

/// Refuses a heartbeat that no state of its group would accept.
pub(super) fn check(request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
    let invalid = |message: &'static str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let member = &request.membership.member;
    let epoch = request.membership.generation;
    if epoch < RESTARTING {
        return invalid("member_epoch must be -2 or more");
    }
    if member.member_id.len() > MAX_ID_BYTES || (member.member_id.is_empty() && epoch != JOINING) {
        return invalid("member_id must have 1 to 255 bytes");
    }
    if member
        .instance_id
        .as_ref()
        .is_some_and(|id| !(1..=MAX_ID_BYTES).contains(&id.len()))
    {
        return invalid("group.instance.id must have 1 to 255 bytes");
    }
    if request
        .topic_names
        .iter()
        .flatten()
        .any(|name| name.len() > MAX_STREAM_NAME_BYTES)
    {
        return invalid("subscribed_topic_names has a name that is too long for a topic");
    }
    if epoch == JOINING {
        if request.rebalance_timeout_ms.is_none() {
            return invalid("a member that joins must send rebalance_timeout_ms");
        }
        if !request.held.as_ref().is_some_and(BTreeSet::is_empty) {
            return invalid("a member that joins must send empty topic_partitions");
        }
        if request.topic_names.is_none() && request.pattern.is_none() {
            return invalid("a member that joins must send subscribed_topic_names or subscribed_topic_regex");
        }
    }
    if request
        .assignor
        .as_deref()
        .is_some_and(|name| Assignor::named(name).is_none())
    {
        return Err(Refusal::new(
            ErrorCode::UnsupportedAssignor,
            "group.remote.assignor must be uniform or range",
        ));
    }
    Ok(())
}

impl Profile {
    /// The profile after a heartbeat, which has only the fields that have changed.
    pub(super) fn after(former: Option<&Self>, heartbeat: &Heartbeat<'_>) -> Self {
        let request = heartbeat.request;
        let mut profile = match former {
            Some(former) if request.membership.generation != JOINING => former.clone(),
            Some(_) | None => Self {
                instance_id: request.membership.member.instance_id.clone(),
                client_id: heartbeat.client.id.clone(),
                client_host: heartbeat.client.host.clone(),
                ..Self::default()
            },
        };
        if let Some(timeout) = request.rebalance_timeout_ms {
            profile.rebalance_timeout_ms = timeout;
        }
        if let Some(name) = &request.assignor {
            profile.assignor = Assignor::named(name);
        }
        if let Some(names) = &request.topic_names {
            profile.topic_names.clone_from(names);
        }
        if let Some(pattern) = &request.pattern {
            profile.pattern.clone_from(pattern);
        }
        if profile.pattern.is_empty() {
            profile.matched.clear();
        } else if let Some((_, matched)) = &heartbeat.matched {
            profile.matched.clone_from(matched);
        }
        profile
    }

    /// The topics that it subscribes to, by name or by its pattern.
    pub(in crate::groups) fn topics(&self) -> impl Iterator<Item = &str> {
        self.topic_names.union(&self.matched).map(String::as_str)
    }

    pub(super) fn has_other_subscription(&self, request: &ConsumerGroupHeartbeatRequest) -> bool {
        request
            .topic_names
            .as_ref()
            .is_some_and(|names| *names != self.topic_names)
            || request
                .pattern
                .as_ref()
                .is_some_and(|pattern| *pattern != self.pattern)
    }

    /// Whether the two have the same effect on the targets.
    pub(super) fn is_assigned_like(&self, other: &Self) -> bool {
        self.assignor == other.assignor && self.topics().eq(other.topics())
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        millis(self.rebalance_timeout_ms)
    }

    pub(super) fn bytes(&self) -> u64 {
        let texts = [&self.client_id, &self.client_host, &self.pattern].into_iter();
        let texts = texts
            .chain(&self.instance_id)
            .chain(&self.topic_names)
            .chain(&self.matched);
        MEMBER_BYTES + texts.map(|text| (text.len() + ELEMENT_BYTES) as u64).sum::<u64>()
    }
}
