//! A cluster of several brokers as one of them sees it, in the form of the admin API.

use std::collections::BTreeSet;

use serde::Deserialize;

/// The fewest brokers of which one may be away.
pub(crate) const SMALLEST_CLUSTER: i32 = 3;

/// What a broker says about its cluster.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ClusterView {
    /// How far this broker has come.
    pub(crate) state: MemberState,
    /// Why it does not serve, with the remedy.
    pub(crate) problem: Option<String>,
    /// The leader of the catalogue. There is none without a majority.
    leader: Option<String>,
    /// All members, also those that are down.
    #[serde(default)]
    pub(crate) brokers: Vec<Member>,
}

/// How far a broker with peers has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MemberState {
    /// Its volume belongs to no member yet.
    Waiting,
    /// The others do not accept its volume.
    Refused,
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
    up: bool,
    /// Number of shards whose logs are on its volume.
    pub(crate) durable_shards: u32,
}

impl ClusterView {
    /// Whether this broker can change the catalogue, and reads all changes of it.
    pub(crate) fn has_majority(&self) -> bool {
        self.state == MemberState::Joined && self.leader.is_some()
    }

    /// The pods that have ever joined.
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
