//! What the fullest broker of a cluster has free. Brokers of 0.7.0 do not report it, so for them it is estimated from the cluster's spec
//! and the sizes of its shards. Pure.

use std::collections::BTreeMap;

use felix_admin::{Shard, StreamClass, StreamSpec};
use felix_crds::FelixCluster;

const MIB: u64 = 1 << 20;
/// The memory budget of a broker with the default limit.
const DEFAULT_BUDGET: u64 = 512 * MIB;
/// The ring of a stream that names none.
const DEFAULT_RING: u64 = 64 * MIB;

/// What a cluster of 0.7.0 has in use.
#[derive(Default)]
pub(super) struct Usage {
    /// Capacity of the smallest volume, if a claim reports one.
    pub(super) volume_bytes: Option<u64>,
    /// The connections of all brokers together.
    pub(super) connections: u64,
    /// The shards of its durable and quorum streams.
    pub(super) logs: Vec<Shard>,
    /// The shards of its memory streams.
    pub(super) rings: Vec<Shard>,
    /// The rings in which leaders cache the newest records of logs.
    pub(super) caches: Vec<Shard>,
}

impl Usage {
    /// Counts the shards of a stream.
    pub(super) fn add(&mut self, spec: &StreamSpec, shards: Vec<Shard>) {
        if spec.class == StreamClass::Memory {
            self.rings.extend(shards);
            return;
        }
        for mut cache in shards.iter().cloned() {
            cache.bytes = cache.bytes.min(spec.ring_bytes.unwrap_or(DEFAULT_RING));
            if let Some(placement) = &mut cache.placement {
                placement.replicas.clear();
            }
            self.caches.push(cache);
        }
        self.logs.extend(shards);
    }
}

/// What each broker has at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    pub(super) brokers: u64,
    /// Space for logs.
    pub(super) disk_bytes: u64,
    /// The share for rings.
    pub(super) ring_bytes: u64,
    /// The part of that which surely displaces no record of a memory stream. It is less only in an estimate, which cannot tell how
    /// much the caches of logs take.
    pub(super) harmless_ring_bytes: u64,
    /// Connections over TCP that it accepts, which are fewer than over UDP.
    pub(super) connections: u64,
}

impl Room {
    /// What an empty cluster has. The shares are those of docs/src/sizing.md.
    pub(super) fn of(cluster: &FelixCluster) -> Self {
        let spec = &cluster.spec;
        let brokers = u64::from(spec.replicas.unsigned_abs()).max(1);
        let budget = memory_budget(cluster);
        let for_clients = if brokers > 1 { budget / 8 * 7 } else { budget };
        let (sixteenths, connections) = if spec.config.many_connections == Some(true) {
            (2, 2521)
        } else {
            (5, 1622)
        };
        let by_memory = budget / MIB * connections / (DEFAULT_BUDGET / MIB);
        let ring_bytes = for_clients / 16 * sixteenths;
        Self {
            brokers,
            disk_bytes: for_logs(spec.storage.size.bytes().unwrap_or_default().unsigned_abs()),
            ring_bytes,
            harmless_ring_bytes: ring_bytes,
            connections: by_memory.min(spec.config.max_connections.unsigned_abs().into()),
        }
    }

    /// What the brokers report as free.
    pub(super) const fn reported(self, free: felix_admin::Room) -> Self {
        Self {
            brokers: self.brokers,
            disk_bytes: free.disk_bytes,
            ring_bytes: free.ring_bytes,
            harmless_ring_bytes: free.ring_bytes,
            connections: free.connections,
        }
    }

    /// Estimates what is free. Caches do not count against `ring_bytes`, because they fill the share of every busy broker.
    pub(super) fn less(self, usage: &Usage) -> Self {
        let disk_bytes = usage.volume_bytes.map_or(self.disk_bytes, for_logs);
        let in_memory = on_fullest_broker(&usage.rings);
        let ring_bytes = self.ring_bytes.saturating_sub(in_memory);
        let cached = if in_memory > 0 {
            on_fullest_broker(&usage.caches)
        } else {
            0
        };
        Self {
            disk_bytes: disk_bytes.saturating_sub(on_fullest_broker(&usage.logs)),
            ring_bytes,
            harmless_ring_bytes: ring_bytes.saturating_sub(cached),
            connections: self
                .connections
                .saturating_sub(usage.connections.div_ceil(self.brokers)),
            ..self
        }
    }
}

/// In release 0.7.0, the margin and the two files of the journal take up to a thirty-second of the volume each.
fn for_logs(volume: u64) -> u64 {
    volume - (volume / 32).min(64 * MIB) - 2 * (volume / 32).min(16 * MIB)
}

fn memory_budget(cluster: &FelixCluster) -> u64 {
    let budget = cluster.spec.memory_budget();
    budget.map_or(DEFAULT_BUDGET, i64::unsigned_abs)
}

fn on_fullest_broker(shards: &[Shard]) -> u64 {
    let mut by_broker = BTreeMap::<Option<&String>, u64>::new();
    for shard in shards {
        // A single broker reports no placement.
        let holders = match &shard.placement {
            Some(placement) if placement.replicas.is_empty() => vec![placement.leader.as_ref()],
            Some(placement) => placement.replicas.iter().map(Some).collect(),
            None => vec![None],
        };
        for holder in holders {
            *by_broker.entry(holder).or_default() += shard.bytes;
        }
    }
    by_broker.into_values().max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_fullest_broker_counts_with_each_replica_that_it_has() {
        let mut cluster = json!({ "metadata": {}, "spec": { "replicas": 3, "storage": { "size": "9Gi" } } });
        let shard = |mebibytes: u64, copies: &[&str]| {
            serde_json::from_value(json!({ "bytes": mebibytes * MIB, "leader": copies[0], "copies": copies }))
                .unwrap()
        };
        let mut usage = Usage {
            volume_bytes: Some(1024 * MIB),
            connections: 300,
            ..Usage::default()
        };
        let of_class = |class| StreamSpec {
            class,
            ..StreamSpec::default()
        };
        usage.add(&of_class(StreamClass::Quorum), vec![shard(100, &["a", "b", "c"])]);
        usage.add(
            &of_class(StreamClass::Durable),
            vec![shard(50, &["b"]), shard(20, &["c"])],
        );
        usage.add(
            &of_class(StreamClass::Memory),
            vec![shard(40, &["a"]), shard(30, &["b"])],
        );
        let expected = Room {
            brokers: 3,
            disk_bytes: (960 - 150) * MIB,
            ring_bytes: (140 - 40) * MIB,
            harmless_ring_bytes: (140 - 40 - 64) * MIB,
            connections: 1622 - 100,
        };
        let free = |cluster: &Value| Room::of(&serde_json::from_value(cluster.clone()).unwrap()).less(&usage);
        assert_eq!(free(&cluster), expected);
        cluster["spec"]["config"] = json!({ "maxConnections": 120 });
        assert_eq!(free(&cluster).connections, 20);
    }
}
