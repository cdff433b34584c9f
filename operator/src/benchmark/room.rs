//! Computes what the fullest broker of a cluster has free, from its spec and the sizes of its shards. Pure.

use std::collections::BTreeMap;

use felix_admin::Shard;
use felix_crds::FelixCluster;

const MIB: u64 = 1 << 20;
/// The memory budget of a broker with the default limit.
const DEFAULT_BUDGET: u64 = 512 * MIB;

/// What a cluster has stored.
#[derive(Default)]
pub(super) struct Usage {
    /// Capacity of the smallest volume, if a claim reports one.
    pub(super) volume_bytes: Option<u64>,
    /// The shards of its durable and quorum streams.
    pub(super) logs: Vec<Shard>,
    /// The shards of its memory streams.
    pub(super) rings: Vec<Shard>,
}

/// What each broker has at least.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    pub(super) brokers: u64,
    /// Space for logs.
    pub(super) disk_bytes: u64,
    /// The share for rings.
    pub(super) ring_bytes: u64,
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
        Self {
            brokers,
            disk_bytes: for_logs(spec.storage.size.bytes().unwrap_or_default().unsigned_abs()),
            ring_bytes: for_clients / 16 * sixteenths,
            connections: budget / MIB * connections / (DEFAULT_BUDGET / MIB),
        }
    }

    /// What is free. Only the rings of memory streams count, because those of the others are caches.
    pub(super) fn less(self, usage: &Usage) -> Self {
        let disk_bytes = usage.volume_bytes.map_or(self.disk_bytes, for_logs);
        Self {
            disk_bytes: disk_bytes.saturating_sub(on_fullest_broker(&usage.logs)),
            ring_bytes: self.ring_bytes.saturating_sub(on_fullest_broker(&usage.rings)),
            ..self
        }
    }
}

/// The margin and the two files of the journal take up to a thirty-second of the volume each.
fn for_logs(volume: u64) -> u64 {
    volume - (volume / 32).min(64 * MIB) - 2 * (volume / 32).min(16 * MIB)
}

fn memory_budget(cluster: &FelixCluster) -> u64 {
    let half_the_limit = || {
        let limits = cluster.spec.resources.as_ref()?.limits.as_ref()?;
        Some(limits.memory.as_ref()?.bytes().ok()? / 2)
    };
    let budget = cluster.spec.config.memory_budget_bytes.or_else(half_the_limit);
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
    use serde_json::json;

    use super::*;

    #[test]
    fn the_fullest_broker_counts_with_each_replica_that_it_has() {
        let cluster = json!({ "metadata": {}, "spec": { "replicas": 3, "storage": { "size": "9Gi" } } });
        let shard = |mebibytes: u64, copies: &[&str]| {
            serde_json::from_value(json!({ "bytes": mebibytes * MIB, "leader": copies[0], "copies": copies }))
                .unwrap()
        };
        let usage = Usage {
            volume_bytes: Some(1024 * MIB),
            logs: vec![shard(100, &["a", "b", "c"]), shard(50, &["b"]), shard(20, &["c"])],
            rings: vec![shard(40, &["a"]), shard(30, &["b"])],
        };
        let expected = Room {
            brokers: 3,
            disk_bytes: (960 - 150) * MIB,
            ring_bytes: (140 - 40) * MIB,
            connections: 1622,
        };
        assert_eq!(
            Room::of(&serde_json::from_value(cluster).unwrap()).less(&usage),
            expected
        );
    }
}
