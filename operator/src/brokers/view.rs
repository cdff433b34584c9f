//! What the operator concludes from one broker's report about its cluster. Pure.

use std::{collections::BTreeSet, ops::Deref};

use felix_admin::{ClusterStatus, Member, MemberState};

/// The minimum number of brokers that keeps a majority when one is down.
pub(crate) const SMALLEST_CLUSTER: i32 = 3;

/// A cluster as one broker sees it. The name of each member is the name of its pod.
#[derive(Clone, Debug)]
pub(crate) struct ClusterView(ClusterStatus);

impl From<ClusterStatus> for ClusterView {
    fn from(status: ClusterStatus) -> Self {
        Self(status)
    }
}

impl Deref for ClusterView {
    type Target = ClusterStatus;

    fn deref(&self) -> &ClusterStatus {
        &self.0
    }
}

impl ClusterView {
    /// Whether one zone has a majority of a quorum shard's replicas, or of the catalogue's voters.
    pub(crate) fn has_zone_majority(&self) -> bool {
        self.shards_with_zone_majority > Some(0) || self.has_most_votes_in_one(|member| member.zone.as_ref())
    }

    /// The same for one node.
    pub(crate) fn has_node_majority(&self) -> bool {
        self.shards_with_node_majority > Some(0) || self.has_most_votes_in_one(|member| member.node.as_ref())
    }

    fn has_most_votes_in_one(&self, place_of: fn(&Member) -> Option<&String>) -> bool {
        let voters = || self.brokers.iter().filter(|member| member.voter);
        let votes_in = |place| voters().filter(|voter| place_of(voter) == Some(place)).count();
        voters()
            .filter_map(place_of)
            .any(|place| 2 * votes_in(place) > voters().count())
    }

    /// Whether the brokers place replicas by their nodes. That needs 0.8.0 on all of them, and no hold of the formats.
    pub(crate) const fn stores_nodes(&self) -> bool {
        self.0.shards_with_node_majority.is_some()
    }

    /// Whether half of the pods or more have another volume than before.
    pub(crate) fn has_lost_most(&self) -> bool {
        let pods: BTreeSet<_> = self.replaced().map(|member| &member.name).collect();
        pods.len() * 2 >= self.pods().len()
    }

    /// Whether this broker can change the catalogue, and reads all changes of it.
    pub(crate) fn has_majority(&self) -> bool {
        let is_member = match self.state {
            MemberState::Waiting | MemberState::Refused | MemberState::Removed => false,
            MemberState::Starting | MemberState::Serving | MemberState::Unknown => true,
        };
        is_member && self.leader.is_some()
    }

    /// The pods of all members.
    pub(crate) fn pods(&self) -> BTreeSet<&str> {
        self.brokers.iter().map(|member| member.name.as_str()).collect()
    }

    /// The members of a pod: one for each volume on which it has joined.
    pub(crate) fn in_pod(&self, pod: &str) -> impl Iterator<Item = &Member> {
        self.brokers.iter().filter(move |member| member.name == pod)
    }

    /// Whether a member in this pod responds to its peers.
    pub(crate) fn is_up(&self, pod: &str) -> bool {
        self.in_pod(pod).any(|member| member.up)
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
