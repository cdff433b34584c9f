//! What a broker tells a copy about the other copies of its shard.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use felix_wire::Term;

/// Names a copy of a shard. The founders are 1, 2 and 3. Later ids rise, and none is given out again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

/// What the catalogue says about a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The copy on this broker.
    pub id: ReplicaId,
    /// The broker of each replica, including those that are leaving the group.
    pub brokers: BTreeMap<ReplicaId, u64>,
    /// The voters that a leader works towards.
    pub wanted: BTreeSet<ReplicaId>,
    /// The copy that stands for election first.
    pub preferred: ReplicaId,
    /// Whether the broker of the preferred replica is being drained. Otherwise other leaders transfer the shard back to it.
    pub preferred_is_draining: bool,
    /// No higher id has been given out. A leader that has one in its group knows that its catalogue is old.
    pub highest: ReplicaId,
    /// The copy that takes over the files on its broker and founds the group anew, because a person has said so.
    pub forced: Option<ReplicaId>,
}

impl Placement {
    pub(crate) fn broker_of(&self, id: ReplicaId) -> Option<u64> {
        self.brokers.get(&id).copied()
    }

    /// The other replica that should lead in place of this one.
    pub(crate) fn transfer_target(&self) -> Option<ReplicaId> {
        (self.preferred != self.id && !self.preferred_is_draining).then_some(self.preferred)
    }

    /// Of two copies with equal logs, the one with the higher rank is to lead.
    pub(crate) fn rank(&self, id: ReplicaId) -> impl Ord + use<> {
        (self.wanted.contains(&id), id == self.preferred, Reverse(id))
    }
}

/// What is known of the broker of another copy while that broker is heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// This changes when it restarts.
    pub boot_id: u64,
    /// The term in which it claims to lead this shard.
    pub leader_term: Option<Term>,
}

pub(crate) type Peers<'a> = &'a dyn Fn(ReplicaId) -> Option<PeerStatus>;
