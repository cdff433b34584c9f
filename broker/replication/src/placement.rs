//! What a broker tells a replica about the other replicas of its shard, and about their brokers.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use felix_wire::Term;

/// Identifies a replica of a shard, and is its Raft id. The initial members are 1, 2 and 3. Later ids rise, and none is used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

/// Where the catalogue places the replicas of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The replica on this broker.
    pub id: ReplicaId,
    /// The broker of each replica, including those that are leaving the group.
    pub brokers: BTreeMap<ReplicaId, u64>,
    /// The voters that a leader works towards.
    pub wanted: BTreeSet<ReplicaId>,
    /// The replica that campaigns first, and to which other leaders transfer the shard.
    pub preferred: ReplicaId,
    /// If so, no leader transfers the shard back to the preferred replica, for example because its broker is being drained.
    pub leader_stays: bool,
    /// The highest id that the catalogue has assigned. It rises with each change of `wanted`. A leader with a higher one in its group
    /// knows that its catalogue is stale.
    pub highest: ReplicaId,
    /// The replica that takes over the files on its broker and bootstraps the group by force, because an administrator has asked for
    /// that.
    pub forced: Option<ReplicaId>,
}

impl Placement {
    pub(crate) fn broker_of(&self, id: ReplicaId) -> Option<u64> {
        self.brokers.get(&id).copied()
    }

    /// The other replica that should lead in place of this one.
    pub(crate) fn transfer_target(&self) -> Option<ReplicaId> {
        (self.preferred != self.id && !self.leader_stays).then_some(self.preferred)
    }

    /// Of two replicas with equal logs, the one with the higher rank is to lead.
    pub(crate) fn rank(&self, id: ReplicaId) -> impl Ord + use<> {
        (self.wanted.contains(&id), id == self.preferred, Reverse(id))
    }
}

/// What the heartbeats of another broker say, while they arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// Changes when the broker restarts.
    pub boot_id: u64,
    /// The term in which it claims to lead this shard.
    pub leader_term: Option<Term>,
}

pub(crate) type Peers<'a> = &'a dyn Fn(ReplicaId) -> Option<PeerStatus>;
