//! Decides the settings of the stream that a run has for itself, and sizes it to a part of what the brokers have free. Pure.

use felix_crds::{
    AccessRule, Compression, DeletionPolicy, FelixBenchmarkSpec, FelixStream, FelixStreamSpec,
    OverloadPolicy, Partitioner, RetentionSpec, Right, SlowPolicy, SlowSubscriberSpec, StreamClass,
    StreamClusterReference,
};
use felix_fields::state_allowance;

use super::{demand::Demand, room::Room, validate::ValidatedRun};

const MIB: u64 = 1 << 20;
/// A run takes at most this part of the free disk and memory of a broker: a quarter.
const PARTS: u64 = 4;
/// The ring and the retention of a shard if there is room. With less, logs have small segments, which are slower.
const USUAL_BYTES: u64 = 64 * MIB;
/// The smallest ring that a FelixStream can have.
const SMALLEST_RING: u64 = 64 << 10;
/// The default number of shards in the sweeps that measure many. Their four consumers and three brokers get equal parts.
const MANY_SHARDS: i32 = 12;

/// The settings that affect a stream's speed. Limits, ids and compaction are left out, because they would fail a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(super) class: StreamClass,
    sync_interval_seconds: Option<u64>,
    shards: i32,
    compression: Option<Compression>,
    partitioner: Option<Partitioner>,
    ring_bytes: u64,
}

impl Settings {
    /// The settings that the spec names, or those of the FelixStream that it refers to.
    pub(super) fn of(spec: &FelixBenchmarkSpec, original: Option<&FelixStream>, brokers: i32) -> Self {
        let sweep = spec.sweep.as_ref().map(|sweep| sweep.name.as_str());
        let usual_class = match sweep {
            Some("requests") => StreamClass::Memory,
            _ if brokers > 1 => StreamClass::Quorum,
            _ => StreamClass::Durable,
        };
        if let Some(original) = original {
            return Self {
                class: original.class().unwrap_or(usual_class),
                sync_interval_seconds: original.spec.sync_interval_seconds(),
                shards: original.spec.shards,
                compression: original.spec.compression,
                partitioner: original.spec.partitioner,
                ring_bytes: original.spec.ring_bytes.unsigned_abs(),
            };
        }
        let named = spec.stream.clone().unwrap_or_default();
        let is_wide = matches!(sweep, Some("open-messaging" | "backlog"));
        Self {
            class: named.class.unwrap_or(usual_class),
            sync_interval_seconds: named.sync_interval_seconds(),
            shards: named.shards.unwrap_or(if is_wide { MANY_SHARDS } else { 1 }),
            compression: named.compression,
            partitioner: None,
            ring_bytes: USUAL_BYTES,
        }
    }

    /// The shards or replicas on one broker, which the brokers spread evenly.
    fn shards_on_a_broker(&self, brokers: u64) -> u64 {
        let replicas = if self.class == StreamClass::Quorum {
            brokers.min(3)
        } else {
            1
        };
        (u64::from(self.shards.unsigned_abs()) * replicas).div_ceil(brokers)
    }
}

/// The sizes of each shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sizes {
    ring_bytes: u64,
    /// A memory stream has none.
    retention_bytes: Option<u64>,
}

/// Sizes the stream of a run. The error says why the run does not fit.
pub(super) fn fit(spec: &FelixBenchmarkSpec, settings: &Settings, room: &Room) -> Result<Sizes, String> {
    let demand = Demand::of(spec);
    let allowed = room.connections / 3 * 2;
    if demand.connections > allowed {
        return Err(format!(
            "the run needs {} connections, and may take {allowed} of the {} that the fullest broker has free: lower the fanout, or \
             raise config.maxConnections or the memory limit of the FelixCluster",
            demand.connections, room.connections
        ));
    }
    let has_logs = settings.class != StreamClass::Memory;
    Ok(Sizes {
        retention_bytes: has_logs
            .then(|| retention(spec, &demand, settings, room))
            .transpose()?,
        ring_bytes: ring(&demand, settings, room)?,
    })
}

fn ring(demand: &Demand, settings: &Settings, room: &Room) -> Result<u64, String> {
    // Only the subscribers of a memory stream have nothing else to read from.
    let batches = if settings.class == StreamClass::Memory {
        2
    } else {
        0
    };
    let least = SMALLEST_RING.max(batches * demand.batch_bytes);
    let rings = settings.shards_on_a_broker(room.brokers);
    let on_a_broker = |ring| ring * rings;
    // Where caches have filled the share, the broker shrinks rings already, and the run adds as little as it can.
    let harmless =
        halve_to_fit(settings.ring_bytes, least, room.harmless_ring_bytes, on_a_broker).unwrap_or(least);
    halve_to_fit(harmless, least, room.ring_bytes, on_a_broker).map_err(|sizes| {
        format!(
            "the run's stream needs {sizes} that the fullest broker has free for rings: use fewer shards or smaller batches, or \
             raise the brokers' memory limit"
        )
    })
}

fn retention(
    spec: &FelixBenchmarkSpec,
    demand: &Demand,
    settings: &Settings,
    room: &Room,
) -> Result<u64, String> {
    let sweep = spec.sweep.as_ref();
    let keys = sweep.and_then(|sweep| sweep.keys).unwrap_or(i32::MAX);
    let busy_shards = u64::from(settings.shards.min(keys).max(1).unsigned_abs());
    // One shard may get more than its part.
    let least = (demand.unread_bytes * 3 / 2 / busy_shards).min(demand.unread_bytes);
    let least = least.next_multiple_of(MIB).max(MIB);
    let has_group = sweep.is_some_and(|sweep| sweep.name == "work");
    let logs = settings.shards_on_a_broker(room.brokers);
    let on_a_broker = |retention: u64| {
        // Retention removes whole segments, so a log keeps one more. A second one stands for what the journal adds.
        let segments = 2 * (retention / 8).clamp(MIB, 64 * MIB);
        let state = if has_group {
            state_allowance(Some(retention))
        } else {
            0
        };
        (retention + segments + state) * logs
    };
    halve_to_fit(USUAL_BYTES.max(2 * least), least, room.disk_bytes, on_a_broker).map_err(|sizes| {
        let smaller = match sweep {
            Some(sweep) if sweep.name == "backlog" => "lower sweep.backlogBytes",
            None if spec.pods > 1 => "use fewer records or one pod, since several pods need a whole row kept",
            _ => "use fewer shards or smaller batches",
        };
        format!(
            "the run's stream needs {sizes} that the fullest volume has free: {smaller}, or raise spec.storage.size of the FelixCluster"
        )
    })
}

/// The largest size from `wanted` down to `least` whose `cost` is within a run's part of `free`. Halving keeps the size the same
/// from run to run while the free space varies.
fn halve_to_fit(wanted: u64, least: u64, free: u64, cost: impl Fn(u64) -> u64) -> Result<u64, String> {
    let halves = std::iter::successors(Some(wanted), |size| Some(size / 2));
    let mut sizes = halves.take_while(|size| *size > least).chain([least]);
    sizes.find(|size| cost(*size) <= free / PARTS).ok_or_else(|| {
        format!(
            "{} MiB on a broker, and may take a quarter of the {} MiB",
            cost(least).div_ceil(MIB),
            free / MIB
        )
    })
}

/// The spec of the FelixStream. Only the run's own ServiceAccount gets a right to it.
pub(super) fn spec(run: &ValidatedRun, sizes: Sizes) -> FelixStreamSpec {
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let settings = &run.settings;
    let ring_bytes = signed(sizes.ring_bytes);
    let rule = AccessRule {
        service_account: Some(format!("{}/{}", run.namespace, run.name)),
        user: None,
        group: None,
        may: vec![Right::Publish, Right::Subscribe],
        prefix: None,
        consumer_groups: None,
    };
    FelixStreamSpec {
        cluster_ref: StreamClusterReference {
            name: run.cluster.clone(),
            namespace: None,
        },
        stream_name: None,
        class: Some(settings.class),
        sync_interval: settings.sync_interval_seconds.map(RetentionSpec::format_age),
        shards: settings.shards,
        partitioner: settings.partitioner,
        compacted: None,
        deletion_retention: None,
        retention: sizes.retention_bytes.map(|bytes| RetentionSpec {
            age: None,
            bytes: Some(signed(bytes)),
        }),
        max_bytes: None,
        ring_bytes,
        publish_bytes_per_second: None,
        deduplication_window: None,
        compression: settings.compression,
        groups: None,
        overload: OverloadPolicy::Pace,
        slow_subscriber: SlowSubscriberSpec {
            policy: SlowPolicy::default(),
            window_bytes: SlowSubscriberSpec::default().window_bytes.min(ring_bytes),
            allow_block: settings.class == StreamClass::Memory,
        },
        deletion_policy: DeletionPolicy::Delete,
        access: run.needs_rule.then(|| vec![rule]),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Three empty brokers with the default memory and volumes of 1Gi.
    const DEMO: Room = Room {
        brokers: 3,
        disk_bytes: 960 * MIB,
        ring_bytes: 140 * MIB,
        harmless_ring_bytes: 140 * MIB,
        connections: 1622,
    };

    /// The ring and the retention in MiB.
    fn sized(mut spec: Value, room: Room) -> Result<(u64, Option<u64>), String> {
        spec["clusterRef"] = json!({ "name": "demo" });
        let spec = serde_json::from_value(spec).unwrap();
        let sizes = fit(&spec, &Settings::of(&spec, None, 3), &room)?;
        Ok((
            sizes.ring_bytes / MIB,
            sizes.retention_bytes.map(|bytes| bytes / MIB),
        ))
    }

    fn two_gigabytes() -> Value {
        json!({ "rows": [{ "payloadBytes": 1024, "fanout": 1, "batch": 64, "records": 2_000_000 }] })
    }

    #[test]
    fn presets_long_rows_and_sweeps_fit_the_demo() {
        for latency in [
            json!({ "preset": "quick" }),
            json!({ "preset": "full" }),
            two_gigabytes(),
        ] {
            for (class, retention) in [("memory", None), ("durable", Some(64)), ("quorum", Some(64))] {
                let spec = json!({ "latency": latency, "stream": { "class": class } });
                assert_eq!(sized(spec, DEMO), Ok((32, retention)), "{class}, {latency}");
            }
        }
        for sweep in [
            "payload",
            "rate",
            "requests",
            "fan-in",
            "topics",
            "work",
            "open-messaging",
        ] {
            let (_, retention) = sized(json!({ "sweep": { "name": sweep } }), DEMO).unwrap();
            assert_eq!(retention.is_none(), sweep == "requests");
        }
    }

    #[test]
    fn the_stream_shrinks_with_the_free_space() {
        let room = Room {
            disk_bytes: 100 * MIB,
            ring_bytes: 20 * MIB,
            ..DEMO
        };
        assert_eq!(
            sized(json!({ "latency": two_gigabytes() }), room),
            Ok((4, Some(16)))
        );
        let with_caches = Room {
            harmless_ring_bytes: 8 * MIB,
            ..room
        };
        assert_eq!(
            sized(json!({ "latency": two_gigabytes() }), with_caches),
            Ok((2, Some(16)))
        );
    }

    #[test]
    fn what_does_not_fit_is_refused_with_its_numbers_and_its_remedy() {
        let quick = json!({ "preset": "quick" });
        let memory = json!({ "latency": quick, "stream": { "class": "memory" } });
        for (spec, room, words) in [
            (
                json!({ "sweep": { "name": "backlog" } }),
                DEMO,
                "a quarter of the 960 MiB that the fullest volume has free: lower sweep.backlogBytes",
            ),
            (
                json!({ "latency": two_gigabytes(), "pods": 2 }),
                DEMO,
                "fewer records or one pod",
            ),
            (
                json!({ "latency": quick, "stream": { "shards": 256 } }),
                DEMO,
                "needs 768 MiB",
            ),
            (
                json!({ "latency": quick }),
                Room {
                    disk_bytes: 40 * MIB,
                    ..DEMO
                },
                "spec.storage.size",
            ),
            (
                memory,
                Room {
                    ring_bytes: 0,
                    ..DEMO
                },
                "free for rings",
            ),
            (
                json!({ "sweep": { "name": "rate" } }),
                Room {
                    connections: 400,
                    ..DEMO
                },
                "501 connections",
            ),
        ] {
            let refusal = sized(spec, room).unwrap_err();
            assert!(refusal.contains(words), "{refusal}");
        }
    }
}
