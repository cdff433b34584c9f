//! A cluster of several brokers as one of them sees it, in the form of the admin API.

use std::collections::BTreeSet;

use serde::Deserialize;

/// The fewest brokers of which one may be away.
pub(crate) const SMALLEST_CLUSTER: i32 = 3;

/// What a broker says about its cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterView {
    /// The identity of the broker that answers.
    #[serde(default)]
    pub(crate) broker_id: String,
    /// How far this broker has come.
    pub(crate) state: MemberState,
    /// Why it does not serve, with the remedy.
    pub(crate) problem: Option<String>,
    /// The leader of the catalogue. There is none without a majority.
    leader: Option<String>,
    /// All members, also those that are down.
    #[serde(default)]
    pub(crate) brokers: Vec<Member>,
    /// How recent this list of members is.
    #[serde(default)]
    pub(crate) catalogue_version: u64,
    /// What the oldest of the brokers can do.
    #[serde(default)]
    level: u32,
    /// Number of quorum streams.
    #[serde(default)]
    pub(crate) quorum_streams: u32,
    /// Number of quorum shards with fewer than three copies that have caught up.
    #[serde(default)]
    pub(crate) shards_short_of_copies: u32,
    /// Number of quorum shards that nobody leads.
    #[serde(default)]
    pub(crate) shards_without_leader: u32,
    /// Number of shards that are on their way to another broker.
    #[serde(default)]
    pub(crate) shards_moving: u32,
}

/// Whether the catalogue and all quorum shards keep a majority without the broker that answers.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MayStop {
    /// The answer.
    pub(crate) may_stop: bool,
    /// Why not.
    pub(crate) reason: Option<String>,
}

/// How far a broker with peers has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MemberState {
    /// Its volume belongs to no member yet.
    Waiting,
    /// The others do not accept its volume.
    Refused,
    /// It was drained and has left the cluster.
    Removed,
    /// It starts or serves. States of later versions count as this, because they must not lead to a second founding.
    #[serde(other)]
    Joined,
}

/// A broker that has joined.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    /// Its identity, from its volume.
    pub(crate) id: String,
    /// The name of its pod.
    pub(crate) name: String,
    voter: bool,
    /// Whether it answers its peers.
    pub(crate) up: bool,
    /// Number of shards whose only log is on its volume.
    pub(crate) durable_shards: u32,
    #[serde(default)]
    copies: u32,
    /// Whether its shards are being moved to the others.
    #[serde(default)]
    pub(crate) draining: bool,
    /// Whether it has neither logs nor a vote.
    #[serde(default)]
    pub(crate) empty: bool,
}

impl Member {
    /// Whether records are stored on its volume.
    pub(crate) fn has_logs(&self) -> bool {
        self.durable_shards > 0 || self.copies > 0
    }
}

impl ClusterView {
    /// Whether all brokers know quorum streams and draining.
    pub(crate) fn can_move_shards(&self) -> bool {
        self.level >= 2
    }

    /// Whether half of the pods or more have another volume than before.
    pub(crate) fn has_lost_most(&self) -> bool {
        let pods: BTreeSet<_> = self.replaced().map(|member| &member.name).collect();
        pods.len() * 2 >= self.pods().len()
    }

    /// Whether this broker can change the catalogue, and reads all changes of it.
    pub(crate) fn has_majority(&self) -> bool {
        self.state == MemberState::Joined && self.leader.is_some()
    }

    /// The pods of all members.
    pub(crate) fn pods(&self) -> BTreeSet<&str> {
        self.brokers.iter().map(|member| member.name.as_str()).collect()
    }

    /// Whether a broker in this pod answers its peers.
    pub(crate) fn is_up(&self, pod: &str) -> bool {
        self.brokers.iter().any(|member| member.name == pod && member.up)
    }

    /// The members whose pod has come back with another volume.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = &Member> {
        self.brokers
            .iter()
            .filter(|member| !member.up && self.is_up(&member.name))
    }

    /// Whether all pods are up, and a majority remains if one of them stops.
    pub(crate) fn can_spare_one(&self) -> bool {
        let voters = || self.brokers.iter().filter(|member| member.voter);
        let remaining = voters().filter(|member| member.up).count().saturating_sub(1);
        remaining > voters().count() / 2 && self.brokers.iter().all(|member| self.is_up(&member.name))
    }
}
