//! Where the copies of a quorum shard should be. The shard's leader steers its group there, and says when it has arrived.

use serde::{Deserialize, Serialize};

use super::{Catalogue, ShardEntry, ShardRef, is_default};
use crate::ReplicaStatus;

/// How many copies a quorum shard has.
pub const REPLICATION_FACTOR: usize = 3;
/// How many of them are a majority.
pub(crate) const MAJORITY: usize = REPLICATION_FACTOR / 2 + 1;

/// One copy of a quorum shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaEntry {
    /// Its id in the shard's group: 1 to 3 for the founders, and for a later copy the version of the catalogue that has added it.
    pub id: u64,
    /// The key of its broker.
    pub broker: u64,
}

impl ReplicaEntry {
    /// Whether it votes from the beginning. Any other copy waits for a leader to take it in.
    pub const fn is_initial_voter(self) -> bool {
        self.id <= REPLICATION_FACTOR as u64
    }
}

/// The copies of a quorum shard, each on another broker. A copy that has lost something is no longer listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replicas {
    /// The copies that should vote.
    pub wanted: [ReplicaEntry; REPLICATION_FACTOR],
    /// The copies that go on working until the group is known to do without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<ReplicaEntry>,
    /// The version that has last changed `wanted`. A group with a higher id has seen a later catalogue.
    pub changed: u64,
    /// The latest value of `changed` that the group is known to have reached.
    #[serde(rename = "settled")]
    pub applied: u64,
    /// The id of the copy that founds the group anew from its log, after the majority was lost; otherwise 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seed: u64,
}

impl Replicas {
    pub(super) fn initial(brokers: [u64; REPLICATION_FACTOR], version: u64) -> Self {
        Self {
            wanted: std::array::from_fn(|index| ReplicaEntry {
                id: index as u64 + 1,
                broker: brokers[index],
            }),
            leaving: Vec::new(),
            changed: version,
            applied: version,
            seed: 0,
        }
    }

    /// The wanted copies, and then the leaving ones.
    pub fn all(&self) -> impl Iterator<Item = ReplicaEntry> {
        self.wanted.iter().chain(&self.leaving).copied()
    }

    /// The copy that a broker has.
    pub fn on(&self, broker: u64) -> Option<ReplicaEntry> {
        self.all().find(|replica| replica.broker == broker)
    }

    /// The broker that has a copy.
    pub fn broker_of(&self, id: u64) -> Option<u64> {
        self.all()
            .find(|replica| replica.id == id)
            .map(|replica| replica.broker)
    }

    /// Whether the group is known to consist of the wanted copies.
    pub const fn is_applied(&self) -> bool {
        self.applied == self.changed
    }

    /// Whether a copy voted when the group was last settled.
    pub(crate) const fn has_voted(&self, replica: ReplicaEntry) -> bool {
        replica.id <= self.applied
    }
}

impl ShardEntry {
    /// Wants `new` in the place of the copy on the broker `from`, and returns that one.
    pub(super) fn replace_replica(
        &mut self,
        from: u64,
        new: ReplicaEntry,
        version: u64,
    ) -> Option<ReplicaEntry> {
        let replicas = self.replicas.as_mut()?;
        let former = std::mem::replace(
            replicas
                .wanted
                .iter_mut()
                .find(|replica| replica.broker == from)?,
            new,
        );
        replicas.leaving.retain(|replica| replica.broker != new.broker);
        replicas.changed = version;
        if self.broker == from {
            self.broker = new.broker;
        }
        Some(former)
    }
}

impl Catalogue {
    /// Whether [`Self::record_replica_status`] would change anything.
    pub fn is_new_status(&self, at: &ShardRef, status: &ReplicaStatus) -> bool {
        let Some(replicas) = self.shard(at).and_then(|shard| shard.replicas.as_ref()) else {
            return false;
        };
        if status.is_lost {
            return replicas.wanted.iter().any(|replica| replica.id == status.id);
        }
        !replicas.is_applied()
            && status.changed == replicas.changed
            && status
                .leader_status
                .as_ref()
                .is_some_and(|leader_status| leader_status.is_applied)
    }

    /// Gives a new id to a wanted copy that has lost something, so that nobody counts on what it has answered. Strikes out the leaving
    /// copies if a leader says that its group consists of the wanted ones.
    pub fn record_replica_status(&mut self, at: &ShardRef, status: &ReplicaStatus) {
        if !self.is_new_status(at, status) {
            return;
        }
        self.change_shard(at, |shard, version| {
            let replicas = shard.replicas.as_mut()?;
            if status.is_lost {
                let broker = replicas.broker_of(status.id)?;
                shard.replace_replica(broker, ReplicaEntry { id: version, broker }, version)?;
            } else {
                (replicas.applied, replicas.seed) = (replicas.changed, 0);
                replicas.leaving.clear();
            }
            Some(())
        });
    }
}
