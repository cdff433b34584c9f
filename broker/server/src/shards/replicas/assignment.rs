//! What the catalogue says to one copy, in the terms of its group.

use felix_catalogue::{Catalogue, Replicas, ShardEntry};
use felix_replication::{Placement, ReplicaId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Roster {
    pub(super) own: ReplicaId,
    pub(super) copies: Replicas,
    preferred: ReplicaId,
    preferred_drains: bool,
}

impl Roster {
    /// `None` unless it is a quorum shard with a copy on this broker.
    pub(super) fn of(catalogue: &Catalogue, shard: &ShardEntry, broker: u64) -> Option<Self> {
        let copies = shard.replicas.as_ref()?;
        Some(Self {
            own: ReplicaId(copies.on(broker)?.id),
            preferred: ReplicaId(copies.on(shard.broker).unwrap_or(copies.wanted[0]).id),
            preferred_drains: catalogue
                .members()
                .get(&shard.broker)
                .is_none_or(|member| member.draining),
            copies: copies.clone(),
        })
    }

    pub(super) fn placement(&self) -> Placement {
        let copies = &self.copies;
        Placement {
            id: self.own,
            wanted: copies.wanted.iter().map(|copy| ReplicaId(copy.id)).collect(),
            preferred: self.preferred,
            highest: ReplicaId(copies.all().map(|copy| copy.id).fold(copies.changed, u64::max)),
            forced: (copies.seed > 0).then_some(ReplicaId(copies.seed)),
        }
    }

    pub(super) fn broker_of(&self, copy: ReplicaId) -> Option<u64> {
        self.copies.broker_of(copy.0)
    }

    /// The other copy that should lead in place of this one.
    pub(super) fn better_leader(&self) -> Option<ReplicaId> {
        (self.preferred != self.own && !self.preferred_drains).then_some(self.preferred)
    }
}
