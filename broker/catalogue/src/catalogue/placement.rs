//! Decides which brokers get a new shard. The choice is written down, so it stays when brokers come and go.

use std::collections::BTreeMap;

use super::{Catalogue, Member, REPLICATION_FACTOR, REPLICATION_LEVEL, Replicas, ShardEntry};
use crate::{SpecError, StreamClass};

/// How many of something each broker has.
#[derive(Default)]
pub(super) struct Tally(BTreeMap<u64, isize>);

impl Tally {
    /// Counts the brokers that lead shards or are preferred to.
    pub(super) fn leaders<'a>(shards: impl IntoIterator<Item = &'a ShardEntry>) -> Self {
        let mut tally = Self::default();
        shards.into_iter().for_each(|shard| tally.add(shard.broker, 1));
        tally
    }

    /// Counts copies where they will be when all moves are over.
    pub(super) fn replicas<'a>(shards: impl IntoIterator<Item = &'a ShardEntry>) -> Self {
        let mut tally = Self::default();
        for shard in shards {
            match &shard.replicas {
                Some(replicas) => replicas.wanted.iter().for_each(|copy| tally.add(copy.broker, 1)),
                None => tally.add(shard.moving.map_or(shard.broker, |moving| moving.to), 1),
            }
        }
        tally
    }

    pub(super) fn of(&self, broker: u64) -> isize {
        self.0.get(&broker).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, broker: u64, count: isize) {
        *self.0.entry(broker).or_default() += count;
    }
}

impl Member {
    /// Whether it runs and stays.
    pub(super) const fn takes_shards(&self) -> bool {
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

    /// Places the shards with one copy that have no broker, and the memory shards of silent brokers. Each goes to the running broker
    /// with the fewest shards of its stream, then of its class, then of all.
    pub(super) fn place_shards(&mut self) {
        self.place_shards_avoiding(&[]);
    }

    pub(super) fn place_shards_avoiding(&mut self, away: &[u64]) {
        let Some(cluster) = &self.cluster else { return };
        let mut of_all = Tally::leaders(self.streams.values().flat_map(|entry| &entry.shards));
        for class in [StreamClass::Durable, StreamClass::Memory] {
            let mut of_class = Tally::replicas(self.shards_of(class));
            for entry in self
                .streams
                .values_mut()
                .filter(|entry| entry.spec.class == class)
            {
                let mut of_stream = Tally::replicas(&entry.shards);
                for shard in &mut entry.shards {
                    let former = cluster.members.get(&shard.broker);
                    if former.is_some_and(|member| !member.silent || class.has_logs()) {
                        continue;
                    }
                    let tallies = [&mut of_stream, &mut of_class, &mut of_all];
                    let best = cluster.members.iter().min_by_key(|(key, member)| {
                        (
                            member.silent,
                            member.boot_id == 0,
                            away.contains(key),
                            member.draining,
                            tallies.each_ref().map(|tally| tally.of(**key)),
                        )
                    });
                    let Some((&broker, _)) = best else { return };
                    tallies.into_iter().for_each(|tally| tally.add(broker, 1));
                    if shard.broker != 0 {
                        shard.incarnation_version = self.version;
                    }
                    (shard.broker, shard.placed) = (broker, self.version);
                }
            }
        }
    }

    /// Deals out the copies of a new quorum stream in turn, beginning with the brokers that have the fewest.
    pub(super) fn place_copies(
        &self,
        shards: &mut [ShardEntry],
        version: u64,
        away: &[u64],
    ) -> Result<(), SpecError> {
        let mut brokers = self.brokers_for_copies(away)?.into_iter().cycle();
        let (mut of_stream, mut of_class) = (
            Tally::default(),
            Tally::leaders(self.shards_of(StreamClass::Quorum)),
        );
        for shard in shards {
            let mut chosen: [u64; REPLICATION_FACTOR] =
                std::array::from_fn(|_| brokers.next().unwrap_or_default());
            chosen.sort_by_key(|key| (of_stream.of(*key), of_class.of(*key)));
            (shard.broker, shard.placed) = (chosen[0], version);
            shard.replicas = Some(Replicas::founded(chosen, version));
            of_stream.add(shard.broker, 1);
            of_class.add(shard.broker, 1);
        }
        Ok(())
    }

    /// At least three brokers. One that is away is among them only if it has to be.
    fn brokers_for_copies(&self, away: &[u64]) -> Result<Vec<u64>, SpecError> {
        let refuse = |message| {
            Err(SpecError {
                field: "spec.class",
                message,
            })
        };
        let mut staying: Vec<_> = self
            .members()
            .iter()
            .filter(|(_, member)| !member.draining)
            .collect();
        if staying.len() < REPLICATION_FACTOR {
            let count = staying.len().max(1);
            return refuse(format!(
                "is quorum, which needs {REPLICATION_FACTOR} brokers, and the cluster has {count}; add brokers, or use the class durable"
            ));
        }
        if self.level() < REPLICATION_LEVEL {
            return refuse("is quorum, which not all brokers are known to support; upgrade the older ones, and start those that are down".to_owned());
        }
        let replicas = Tally::replicas(self.shards_of(StreamClass::Quorum));
        let runs = |key: &u64, member: &Member| member.takes_shards() && !away.contains(key);
        staying.sort_by_key(|(key, member)| (!runs(key, member), member.silent, replicas.of(**key)));
        let running = staying.partition_point(|(key, member)| runs(key, member));
        Ok(staying
            .iter()
            .take(running.max(REPLICATION_FACTOR))
            .map(|(key, _)| **key)
            .collect())
    }
}
