//! Decides which broker gets a shard. The choice is written down, so it stays when brokers come and go.

use std::collections::BTreeMap;

use super::{Catalogue, ShardEntry};
use crate::StreamClass;

impl Catalogue {
    /// Places new shards, and the memory shards of silent brokers. Each goes to the running broker with the fewest shards of its
    /// stream, and among those to the one with the fewest of all.
    pub(super) fn place_shards(&mut self) {
        let Some(cluster) = &self.cluster else { return };
        let mut of_all = count(self.streams.values().flat_map(|entry| &entry.shards));
        for entry in self.streams.values_mut() {
            let mut of_stream = count(&entry.shards);
            for shard in &mut entry.shards {
                let former = cluster.members.get(&shard.broker);
                if former.is_some_and(|member| !member.silent || entry.spec.class == StreamClass::Durable) {
                    continue;
                }
                let best = cluster.members.iter().min_by_key(|(key, member)| {
                    (
                        member.silent,
                        member.run == 0,
                        of_stream.get(key),
                        of_all.get(key),
                    )
                });
                let Some((&broker, _)) = best else { return };
                *of_stream.entry(broker).or_default() += 1;
                *of_all.entry(broker).or_default() += 1;
                (shard.broker, shard.placed) = (broker, self.version);
                if former.is_some() {
                    shard.life = self.version;
                }
            }
        }
    }
}

fn count<'a>(shards: impl IntoIterator<Item = &'a ShardEntry>) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    for shard in shards {
        *counts.entry(shard.broker).or_default() += 1;
    }
    counts
}
