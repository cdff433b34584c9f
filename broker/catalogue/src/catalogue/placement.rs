//! Decides which brokers get a new shard. The choice is stored in the catalogue, so it does not change when brokers join or
//! leave.

use std::collections::BTreeMap;

use super::{Catalogue, Member, REPLICATION_FACTOR, Replicas, ShardEntry};
use crate::{SpecError, StreamClass};

/// A count for each broker, of replicas or of leaders.
#[derive(Default)]
pub(super) struct Counts(BTreeMap<u64, isize>);

impl Counts {
    /// Counts the shards that each broker leads, or is the preferred leader of.
    pub(super) fn leaders<'a>(shards: impl IntoIterator<Item = &'a ShardEntry>) -> Self {
        let mut counts = Self::default();
        shards.into_iter().for_each(|shard| counts.add(shard.broker, 1));
        counts
    }

    /// Counts the replicas that each broker will have when all moves are finished.
    pub(super) fn replicas<'a>(shards: impl IntoIterator<Item = &'a ShardEntry>) -> Self {
        let mut counts = Self::default();
        for shard in shards {
            match &shard.replicas {
                Some(replicas) => replicas
                    .wanted
                    .iter()
                    .for_each(|replica| counts.add(replica.broker, 1)),
                None => counts.add(shard.moving.map_or(shard.broker, |moving| moving.to), 1),
            }
        }
        counts
    }

    pub(super) fn of(&self, broker: u64) -> isize {
        self.0.get(&broker).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, broker: u64, count: isize) {
        *self.0.entry(broker).or_default() += count;
    }
}

impl Member {
    /// Whether the broker is running and not draining.
    pub(super) const fn accepts_shards(&self) -> bool {
        !self.silent && !self.draining && self.boot_id != 0
    }
}

impl Catalogue {
    /// The shards of all streams of a class.
    pub fn shards_of(&self, class: StreamClass) -> impl Iterator<Item = &ShardEntry> {
        self.streams
            .values()
            .filter(move |entry| entry.spec.class == class)
            .flat_map(|entry| &entry.shards)
    }

    /// The brokers that have the name of one that is down and has durable shards. Such a stand-in may run on the empty mount point
    /// of that broker's disk. It gets durable shards last, because they would be hidden when the disk is mounted again.
    pub(super) fn stand_ins(&self, unreachable: &[u64]) -> Vec<u64> {
        let is_awaited = |(node_id, member): &(&u64, &Member)| {
            let mut durable = self.shards_of(StreamClass::Durable);
            (member.silent || unreachable.contains(node_id)) && durable.any(|shard| shard.broker == **node_id)
        };
        let awaited: Vec<_> = self.members().iter().filter(is_awaited).collect();
        let stands_in = |(node_id, member): &(&u64, &Member)| {
            let mut others = awaited.iter().filter(|(other, _)| other != node_id);
            others.any(|(_, other)| other.contact.name == member.contact.name)
        };
        let stand_ins = self.members().iter().filter(stands_in);
        stand_ins.map(|(node_id, _)| *node_id).collect()
    }

    /// Places the memory and durable shards that have no broker, and the memory shards of silent brokers. Each goes to the
    /// running broker with the fewest shards of its stream, then of its class, then of all streams.
    pub(super) fn place_shards(&mut self) {
        self.place_shards_avoiding(&[]);
    }

    pub(super) fn place_shards_avoiding(&mut self, unreachable: &[u64]) {
        let Some(cluster) = &self.cluster else { return };
        let stand_ins = self.stand_ins(unreachable);
        let mut of_all = Counts::leaders(self.streams.values().flat_map(|entry| &entry.shards));
        for class in [StreamClass::Durable, StreamClass::Memory] {
            let mut of_class = Counts::replicas(self.shards_of(class));
            for entry in self
                .streams
                .values_mut()
                .filter(|entry| entry.spec.class == class)
            {
                let mut of_stream = Counts::replicas(&entry.shards);
                for shard in &mut entry.shards {
                    let former = cluster.members.get(&shard.broker);
                    if former.is_some_and(|member| !member.silent || class.has_logs()) {
                        continue;
                    }
                    let all_counts = [&mut of_stream, &mut of_class, &mut of_all];
                    let best = cluster.members.iter().min_by_key(|(node_id, member)| {
                        (
                            member.silent,
                            member.boot_id == 0,
                            unreachable.contains(node_id),
                            class.has_logs() && stand_ins.contains(node_id),
                            member.draining,
                            all_counts.each_ref().map(|counts| counts.of(**node_id)),
                        )
                    });
                    let Some((&broker, _)) = best else { return };
                    all_counts.into_iter().for_each(|counts| counts.add(broker, 1));
                    if shard.broker != 0 {
                        shard.incarnation_version = self.version;
                    }
                    shard.broker = broker;
                    shard.placed = self.version;
                }
            }
        }
    }

    /// Assigns the replicas of a quorum stream's new shards round-robin, beginning with the brokers that have the fewest. A broker
    /// whose zone or node has a replica of the shard already keeps its turn for the next shard.
    pub(super) fn place_replicas(
        &self,
        shards: &mut [ShardEntry],
        version: u64,
        unreachable: &[u64],
    ) -> Result<(), SpecError> {
        let mut queue = self.brokers_for_replicas(unreachable)?;
        let domains = self.failure_domains();
        let mut of_stream = Counts::leaders(&*shards);
        let mut of_class = Counts::leaders(self.shards_of(StreamClass::Quorum));
        for shard in shards.iter_mut().filter(|shard| shard.replicas.is_none()) {
            let group = domains.choose_group(REPLICATION_FACTOR, &queue);
            queue.sort_by_key(|node_id| group.contains(node_id));
            let mut chosen: [u64; REPLICATION_FACTOR] =
                std::array::from_fn(|index| group.get(index).copied().unwrap_or_default());
            chosen.sort_by_key(|node_id| (of_stream.of(*node_id), of_class.of(*node_id)));
            shard.broker = chosen[0];
            shard.placed = version;
            shard.replicas = Some(Replicas::initial(chosen, version));
            of_stream.add(shard.broker, 1);
            of_class.add(shard.broker, 1);
        }
        Ok(())
    }

    /// The brokers for a new quorum stream, at least three. One that is unreachable or awaits its node is included only if
    /// there are too few others.
    fn brokers_for_replicas(&self, unreachable: &[u64]) -> Result<Vec<u64>, SpecError> {
        let refuse = |message: String| Err(SpecError::new("spec.class", message));
        let mut staying: Vec<_> = self
            .members()
            .iter()
            .filter(|(_, member)| !member.draining)
            .collect();
        if staying.len() < REPLICATION_FACTOR {
            let count = staying.len().max(1);
            return refuse(format!(
                "a quorum stream needs {REPLICATION_FACTOR} brokers, and the cluster has {count}; add brokers, or use the class durable"
            ));
        }
        let replicas = Counts::replicas(self.shards_of(StreamClass::Quorum));
        let is_running =
            |node_id: &u64, member: &Member| member.accepts_shards() && !unreachable.contains(node_id);
        let is_ready =
            |node_id: &u64, member: &Member| is_running(node_id, member) && !self.awaits_node(*node_id);
        staying.sort_by_key(|(node_id, member)| {
            (
                !is_running(node_id, member),
                member.silent,
                self.awaits_node(**node_id),
                replicas.of(**node_id),
            )
        });
        let ready = staying.partition_point(|(node_id, member)| is_ready(node_id, member));
        Ok(staying
            .iter()
            .take(ready.max(REPLICATION_FACTOR))
            .map(|(node_id, _)| **node_id)
            .collect())
    }
}
