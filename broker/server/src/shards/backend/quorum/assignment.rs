//! The catalogue's entry for a quorum shard, as far as it concerns this broker's replica.

use felix_catalogue::{Catalogue, Replicas, ShardEntry};
use felix_replication::{Placement, ReplicaId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(super) own: ReplicaId,
    pub(super) replicas: Replicas,
    preferred: ReplicaId,
    preferred_is_draining: bool,
}

impl Assignment {
    /// `None` unless `shard` is a quorum shard with a replica on `broker`.
    pub(crate) fn of(catalogue: &Catalogue, shard: &ShardEntry, broker: u64) -> Option<Self> {
        let replicas = shard.replicas.as_ref()?;
        Some(Self {
            own: ReplicaId(replicas.on(broker)?.id),
            preferred: ReplicaId(replicas.on(shard.broker).unwrap_or(replicas.wanted[0]).id),
            preferred_is_draining: catalogue
                .members()
                .get(&shard.broker)
                .is_none_or(|member| member.draining),
            replicas: replicas.clone(),
        })
    }

    /// The same in the types of `felix-replication`.
    pub(crate) fn placement(&self) -> Placement {
        let replicas = &self.replicas;
        Placement {
            id: self.own,
            brokers: replicas
                .all()
                .map(|replica| (ReplicaId(replica.id), replica.broker))
                .collect(),
            wanted: replicas
                .wanted
                .iter()
                .map(|replica| ReplicaId(replica.id))
                .collect(),
            preferred: self.preferred,
            preferred_is_draining: self.preferred_is_draining,
            highest: ReplicaId(
                replicas
                    .all()
                    .map(|replica| replica.id)
                    .fold(replicas.changed, u64::max),
            ),
            forced: (replicas.seed > 0).then_some(ReplicaId(replicas.seed)),
        }
    }
}
