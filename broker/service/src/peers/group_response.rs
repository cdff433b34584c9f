//! What a shard knows about a consumer group, and the form in which brokers send that.

use std::time::Duration;

use felix_admin::GroupUsers;
use felix_core::{GroupConfig, GroupLookup, Users};
use felix_wire::{Generation, GroupKind, Nanos, Offset, SlowPolicy, Start};
use serde::{Deserialize, Serialize};

/// What a shard knows about a group's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) lookup: GroupLookup,
    /// The shard may have lost the group.
    pub(crate) has_losses: bool,
    /// See [`felix_core::Groups::first_shards`].
    pub(crate) first_shards: Option<u32>,
    /// See [`felix_core::Groups::users`].
    pub(crate) users: Users,
    /// See [`felix_core::Groups::is_full`].
    pub(crate) is_full: bool,
    /// See [`felix_core::Groups::age`].
    pub(crate) age: Option<Duration>,
}

/// [`Found`] as brokers send it.
#[derive(Serialize, Deserialize)]
pub(crate) struct GroupResponse {
    group: Option<PeerGroup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    begins_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_shards: Option<u32>,
    #[serde(default, skip_serializing_if = "GroupUsers::is_felix")]
    users: GroupUsers,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_full: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    age: Option<Duration>,
    deleted: u64,
    has_losses: bool,
}

#[derive(Serialize, Deserialize)]
struct PeerGroup {
    generation: u64,
    /// The kind's number on the wire.
    kind: u8,
    window: Option<(PeerPolicy, u64)>,
    start: Option<PeerStart>,
}

#[derive(Serialize, Deserialize)]
struct PeerPolicy(#[serde(with = "PolicyVariants")] SlowPolicy);

#[derive(Serialize, Deserialize)]
#[serde(remote = "SlowPolicy")]
enum PolicyVariants {
    Block,
    DropNew,
    DropOld,
}

#[derive(Serialize, Deserialize)]
enum PeerStart {
    Latest,
    Earliest,
    Offset(u64),
    Time(u64),
}

impl GroupResponse {
    pub(crate) fn encode(found: Found) -> Self {
        let group = found.lookup.group.map(|config| PeerGroup {
            generation: config.generation.0,
            kind: config.kind.to_wire(),
            window: config.window.map(|(policy, bytes)| (PeerPolicy(policy), bytes)),
            start: config.start.map(|start| match start {
                Start::Latest => PeerStart::Latest,
                Start::Earliest => PeerStart::Earliest,
                Start::Offset(offset) => PeerStart::Offset(offset.0),
                Start::Time(time) => PeerStart::Time(time.0),
            }),
        });
        Self {
            group,
            begins_at: found.lookup.begins_at.map(|time| time.0),
            deleted: found.lookup.deleted.0,
            has_losses: found.has_losses,
            first_shards: found.first_shards,
            users: listed_users(found.users),
            is_full: found.is_full,
            age: found.age,
        }
    }

    /// `None` for a kind of group that this broker does not know.
    pub(crate) fn decode(self) -> Option<Found> {
        let group = match self.group {
            None => None,
            Some(group) => Some(GroupConfig {
                generation: Generation(group.generation),
                kind: GroupKind::from_wire(group.kind)?,
                window: group.window.map(|(policy, bytes)| (policy.0, bytes)),
                start: group.start.map(|start| match start {
                    PeerStart::Latest => Start::Latest,
                    PeerStart::Earliest => Start::Earliest,
                    PeerStart::Offset(offset) => Start::Offset(Offset(offset)),
                    PeerStart::Time(time) => Start::Time(Nanos(time)),
                }),
            }),
        };
        Some(Found {
            lookup: GroupLookup {
                group,
                begins_at: self.begins_at.map(Nanos),
                deleted: Generation(self.deleted),
            },
            has_losses: self.has_losses,
            first_shards: self.first_shards,
            users: stored_users(self.users),
            is_full: self.is_full,
            age: self.age,
        })
    }
}

/// A group's users as brokers and the admin API send them.
pub(crate) const fn listed_users(users: Users) -> GroupUsers {
    match users {
        Users::Felix => GroupUsers::Felix,
        Users::ShareConsumers => GroupUsers::ShareConsumers,
        Users::Both => GroupUsers::Both,
    }
}

/// The reverse of [`listed_users`].
pub(crate) const fn stored_users(users: GroupUsers) -> Users {
    match users {
        GroupUsers::Felix => Users::Felix,
        GroupUsers::ShareConsumers => Users::ShareConsumers,
        GroupUsers::Both => Users::Both,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_keeps_its_json() {
        let json = r#"{"group":{"generation":3,"kind":1,"window":["DropOld",4096],"start":{"Time":7}},"deleted":2,"has_losses":true}"#;
        let found = serde_json::from_str::<GroupResponse>(json)
            .unwrap()
            .decode()
            .unwrap();
        let config = GroupConfig {
            generation: Generation(3),
            kind: GroupKind::Ordered,
            window: Some((SlowPolicy::DropOld, 4096)),
            start: Some(Start::Time(Nanos(7))),
        };
        assert_eq!(found.lookup.group, Some(config));
        assert_eq!(
            serde_json::to_string(&GroupResponse::encode(found)).unwrap(),
            json
        );
    }
}
