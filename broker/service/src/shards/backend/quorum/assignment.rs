//! The catalogue's entry for a quorum shard, as far as it concerns this broker's replica.

use felix_catalogue::{Catalogue, Replicas, ShardEntry, hosts_coordinator};
use felix_replication::{Placement, ReplicaId};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(super) own: ReplicaId,
    pub(super) replicas: Replicas,
    preferred: ReplicaId,
    leader_stays: bool,
}

impl Assignment {
    /// `None` unless `shard` is a quorum shard with a replica on `broker`.
    pub(crate) fn of(catalogue: &Catalogue, stream: &str, shard: &ShardEntry, broker: u64) -> Option<Self> {
        let replicas = shard.replicas.as_ref()?;
        Some(Self {
            own: ReplicaId(replicas.on(broker)?.id),
            preferred: ReplicaId(replicas.on(shard.broker).unwrap_or(replicas.wanted[0]).id),
            leader_stays: hosts_coordinator(stream)
                || catalogue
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
            leader_stays: self.leader_stays,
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
