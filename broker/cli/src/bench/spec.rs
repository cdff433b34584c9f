//! Decides the settings of a benchmark's stream, so that it takes at most half of what the fullest broker has free. Pure.
//!
//! All shards count as if they were on that one broker.

use felix_admin::{Retention, Room, SlowSubscriber, StreamClass, StreamSpec};
use felix_latency::{WINDOW_BYTES, units::memory};

use crate::exit::Failure;

/// The default of `ringBytes`.
const RING_BYTES: u64 = 64 << 20;
/// The smallest ring, which holds a few of the benchmark's batches.
const MIN_RING_BYTES: u64 = 256 << 10;
/// A shard has to keep what the subscribers lag, with the framing of its records.
const MIN_RETENTION_BYTES: u64 = 2 * WINDOW_BYTES;
/// More than a run publishes.
const MAX_RETENTION_BYTES: u64 = 1 << 30;
/// The largest row has ten subscribers and a publisher.
const CONNECTIONS: u64 = 11;
/// The records of a run that was killed free their space after this time.
const RETENTION_SECONDS: u64 = 600;

/// A stream with the settings of `model` that decide its speed, and with its access rules. It has none of its limits, and is not compacted,
/// because the records have no keys.
pub(super) fn like(model: StreamSpec, room: Room) -> Result<StreamSpec, Failure> {
    let free = room.connections;
    if free / 2 < CONNECTIONS {
        return Err(Failure::permanent(format!(
            "the benchmark needs {CONNECTIONS} connections, but may take only half of the {free} that the fullest broker has free; raise max_connections or memory_budget"
        )));
    }
    let shards = u64::from(model.shards.max(1));
    let is_memory = model.class == StreamClass::Memory;
    let for_rings = room.ring_bytes / 2;
    if for_rings < shards * MIN_RING_BYTES {
        return Err(does_not_fit(
            "memory for rings",
            shards * MIN_RING_BYTES,
            for_rings,
        ));
    }
    let ring_bytes = (for_rings / shards).min(model.ring_bytes.unwrap_or(RING_BYTES));
    let mut spec = StreamSpec {
        class: model.class,
        sync_interval_seconds: model.sync_interval_seconds,
        shards: model.shards,
        partitioner: model.partitioner,
        compression: model.compression,
        access: model.access,
        ring_bytes: Some(ring_bytes),
        ..StreamSpec::default()
    };
    if is_memory {
        spec.slow_subscriber = SlowSubscriber {
            window_bytes: Some(ring_bytes.min(WINDOW_BYTES)),
            allow_block: true,
            ..SlowSubscriber::default()
        };
    } else {
        spec.retention = retention(shards, room.disk_bytes)?;
    }
    Ok(spec)
}

fn retention(shards: u64, free_disk_bytes: u64) -> Result<Retention, Failure> {
    let for_logs = free_disk_bytes / 2;
    // Retention removes whole segments, and a log reserves space ahead. So a log gets twice what it keeps.
    let bytes = for_logs / shards / 2;
    if bytes < MIN_RETENTION_BYTES {
        return Err(does_not_fit(
            "disk space",
            shards * 2 * MIN_RETENTION_BYTES,
            for_logs,
        ));
    }
    Ok(Retention {
        age_seconds: Some(RETENTION_SECONDS),
        bytes: Some(bytes.min(MAX_RETENTION_BYTES)),
    })
}

fn does_not_fit(what: &str, needed: u64, allowed: u64) -> Failure {
    Failure::permanent(format!(
        "the benchmark needs {} of {what}, but may take only {}, which is half of what the fullest broker has free; give the brokers more, or measure another stream with --class and --shards",
        memory(needed),
        memory(allowed)
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const MIB: u64 = 1 << 20;

    fn room(disk_mib: u64, ring_mib: u64) -> Room {
        Room {
            disk_bytes: disk_mib * MIB,
            ring_bytes: ring_mib * MIB,
            connections: 22,
        }
    }

    fn planned(model: Value, room: Room) -> Result<StreamSpec, String> {
        like(serde_json::from_value(model).unwrap(), room).map_err(|failure| failure.message)
    }

    #[test]
    fn a_stream_on_disk_keeps_its_shape_and_gets_limits_that_fit() {
        let model = json!({
            "class": "quorum", "shards": 4, "compression": "lz4", "access": [], "compaction": {}, "team": "shop",
            "maxBytes": MIB, "publishBytesPerSecond": MIB, "deduplicationWindow": 9,
        });
        let expected = json!({
            "class": "quorum", "shards": 4, "compression": "lz4", "access": [], "ringBytes": 10 * MIB,
            "retention": { "ageSeconds": 600, "bytes": 50 * MIB },
        });
        assert_eq!(
            planned(model, room(800, 80)),
            Ok(serde_json::from_value(expected).unwrap())
        );
    }

    #[test]
    fn the_window_of_a_memory_stream_shrinks_with_its_ring() {
        for (free_mib, ring_mib, window_mib) in [(999, 64, 8), (8, 2, 2)] {
            let free = room(0, free_mib);
            let spec = planned(json!({ "class": "memory", "shards": 2 }), free).unwrap();
            assert_eq!(spec.ring_bytes, Some(ring_mib * MIB));
            assert_eq!(spec.slow_subscriber.window_bytes, Some(window_mib * MIB));
        }
    }

    #[test]
    fn a_run_that_may_not_fit_is_refused_with_the_reason() {
        let crowded = Room {
            connections: 21,
            ..room(999, 99)
        };
        for (class, free, words) in [
            (
                "durable",
                room(200, 99),
                "needs 128 MiB of disk space, but may take only 100 MiB",
            ),
            (
                "memory",
                room(999, 1),
                "of memory for rings, but may take only 512 KiB",
            ),
            ("durable", room(999, 1), "of memory for rings"),
            ("memory", crowded, "half of the 21"),
        ] {
            let message = planned(json!({ "class": class, "shards": 4 }), free).unwrap_err();
            assert!(message.contains(words), "{message}");
        }
    }
}
