//! Computes the condition RetentionFits: whether the logs of all streams together may outgrow a broker's volume. Pure.

use felix_admin::{Stream, StreamClass, VolumeRoom, state_allowance};
use felix_crds::{FelixCluster, Finding, Reason};
use felix_fields::is_benchmark_stream;

use crate::cluster::{state::ClusterState, validated::ValidatedCluster};

const RETENTION_FITS: &str = "RetentionFits";
const MIB: u64 = 1 << 20;
/// Maximum number of streams that a message names.
const MAX_NAMES: usize = 10;

/// A cluster without durable and quorum streams has none.
pub(super) fn finding(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<Finding> {
    let Some(list) = &state.reports.streams else {
        let mut before = object.status.iter().flat_map(|status| &status.conditions);
        let unknown = Finding::unknown(RETENTION_FITS, Reason::NoAnswer, "no broker responds at present");
        return before
            .any(|condition| condition.kind == RETENTION_FITS)
            .then_some(unknown);
    };
    let volume = state.smallest_volume(cluster);
    let rooms = state.outcomes.teams.held.iter().flat_map(|teams| &teams.volumes);
    let fullest = rooms.max_by_key(|room| i128::from(room.charged_bytes) - i128::from(room.usable_bytes));
    if let Some(room) = fullest {
        return judge(&list.streams, room);
    }
    fits(&list.streams, cluster.final_replicas.unsigned_abs(), volume)
}

/// Estimates the fullest volume. Only brokers with teams report what is placed on each.
fn fits(streams: &[Stream], brokers: u32, volume: u64) -> Option<Finding> {
    // A broker keeps both free.
    let margin = (volume / 32).min(64 * MIB);
    let shared_file = (volume / 256).clamp((volume / 32).min(32 * MIB), 256 * MIB);
    let room = VolumeRoom {
        broker: String::new(),
        charged_bytes: bytes_on_a_broker(with_logs(streams), brokers.max(1).into(), volume),
        usable_bytes: volume - margin - shared_file,
    };
    judge(streams, &room)
}

/// The stream of a benchmark does not count, because it is sized by the free space and goes with its run.
fn with_logs(streams: &[Stream]) -> impl Iterator<Item = &Stream> {
    streams
        .iter()
        .filter(|stream| stream.spec.class != StreamClass::Memory && !is_benchmark_stream(&stream.name))
}

fn judge(streams: &[Stream], fullest: &VolumeRoom) -> Option<Finding> {
    if with_logs(streams).count() == 0 {
        return None;
    }
    let needed = fullest.charged_bytes;
    let usable = fullest.usable_bytes;
    let compacted = with_logs(streams)
        .filter(|stream| stream.max_bytes().is_none())
        .find_map(|stream| stream.spec.compaction);
    let sizes = format!(
        "may take {} MiB of the {} MiB that a broker's volume has for logs{}",
        needed.div_ceil(MIB),
        usable / MIB,
        compacted.map_or("", |_| ", not counting the latest values of compacted streams")
    );
    let unlimited: Vec<_> = with_logs(streams)
        .filter(|stream| limit_of(stream).is_none())
        .map(|stream| stream.name.as_str())
        .collect();
    let named = (!unlimited.is_empty()).then(|| {
        format!(
            "streams without retention.bytes may fill the volume, which stops all other streams on it; set it for {}",
            names(&unlimited)
        )
    });
    Some(if needed > usable {
        let also = named.map(|named| format!(". Also, {named}")).unwrap_or_default();
        let message =
            format!("streams {sizes}: lower their retention.bytes, or raise spec.storage.size{also}");
        Finding::no(RETENTION_FITS, Reason::VolumeTooSmall, message)
    } else if let Some(named) = named {
        Finding::no(RETENTION_FITS, Reason::Unlimited, named)
    } else {
        Finding::yes(RETENTION_FITS, Reason::Fits, format!("streams {sizes}"))
    })
}

/// The most that the streams with a limit take on one broker if their shards are spread evenly.
fn bytes_on_a_broker<'a>(streams: impl Iterator<Item = &'a Stream>, brokers: u64, volume: u64) -> u64 {
    let mut total = 0_u64;
    let mut largest = 0;
    let mut rounded_up = 0_u64;
    for stream in streams {
        let Some(limit) = limit_of(stream) else {
            continue;
        };
        // Retention removes whole segments, so a log keeps one more. A second one stands for what the journal adds to its batches.
        let segment = (limit / 8).min(volume / 16).clamp(MIB, 64 * MIB);
        let log = limit.saturating_add(2 * segment + state_allowance(Some(limit)));
        let replicas = if stream.spec.class == StreamClass::Quorum {
            brokers.min(3)
        } else {
            1
        };
        let logs = u64::from(stream.spec.shards) * replicas;
        total = total.saturating_add(log.saturating_mul(logs));
        largest = largest.max(log);
        rounded_up = rounded_up.saturating_add(log.saturating_mul(logs.div_ceil(brokers)));
    }
    // Rounding up each stream is exact for a few streams, but would put all streams of one shard on the same broker.
    rounded_up.min((total / brokers).saturating_add(largest))
}

/// The size that bounds each of a stream's logs.
fn limit_of(stream: &Stream) -> Option<u64> {
    stream.max_bytes().or_else(|| stream.retention_bytes())
}

fn names(all: &[&str]) -> String {
    let named: Vec<_> = all.iter().take(MAX_NAMES).copied().collect();
    match all.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stream(name: &str, class: &str, shards: u32, mebibytes: Option<u64>) -> Stream {
        let retention = json!({ "bytes": mebibytes.map(|size| size * MIB) });
        let spec = json!({ "class": class, "shards": shards, "retention": retention });
        serde_json::from_value(json!({ "name": name, "spec": spec })).unwrap()
    }

    #[test]
    fn the_stream_of_a_benchmark_does_not_count() {
        let name = felix_fields::benchmark_stream("0b8b5b0e-7d5c-4c06-9c1a-0d6f3f5d4a11");
        assert!(fits(&[stream(&name, "durable", 9, Some(320))], 1, 1024 * MIB).is_none());
    }

    #[test]
    fn each_broker_counts_its_share_of_the_replicas() {
        // A shard of 320 MiB takes 440 MiB with its allowance, and a volume of 1 GiB has room for two.
        for (class, shards, brokers, reason) in [
            ("memory", 64, 1, None),
            ("durable", 2, 1, Some(Reason::Fits)),
            ("durable", 3, 1, Some(Reason::VolumeTooSmall)),
            ("durable", 6, 3, Some(Reason::Fits)),
            ("durable", 7, 3, Some(Reason::VolumeTooSmall)),
            ("quorum", 2, 3, Some(Reason::Fits)),
            ("quorum", 3, 3, Some(Reason::VolumeTooSmall)),
            ("quorum", 4, 6, Some(Reason::Fits)),
        ] {
            let found = fits(&[stream("a", class, shards, Some(320))], brokers, 1024 * MIB);
            assert_eq!(
                found.map(|found| found.reason),
                reason,
                "{shards} {class} shards on {brokers}"
            );
        }
    }

    #[test]
    fn streams_of_one_shard_are_spread_over_the_brokers() {
        for (count, reason) in [(30, Reason::Fits), (60, Reason::VolumeTooSmall)] {
            let streams: Vec<_> = (0..count)
                .map(|number| stream(&format!("s{number}"), "durable", 1, Some(5 << 10)))
                .collect();
            assert_eq!(
                fits(&streams, 3, 100 << 30).unwrap().reason,
                reason,
                "{count} streams"
            );
        }
    }

    #[test]
    fn streams_add_up_and_those_without_a_limit_are_named() {
        let defaulted = Stream {
            default_retention_bytes: Some(320 * MIB),
            ..stream("defaulted", "durable", 1, None)
        };
        let mut streams = vec![
            defaulted,
            stream("prices", "memory", 1, None),
            stream("open", "durable", 1, None),
        ];
        let found = fits(&streams, 1, 1024 * MIB).unwrap();
        assert!(
            found.reason == Reason::Unlimited && found.message.ends_with("for open"),
            "{found:?}"
        );

        streams.push(stream("own", "durable", 2, Some(320)));
        streams.extend((0..11).map(|number| stream(&format!("s{number}"), "quorum", 1, None)));
        let found = fits(&streams, 1, 1024 * MIB).unwrap();
        assert_eq!(found.reason, Reason::VolumeTooSmall);
        assert!(
            found.message.contains("1320 MiB of the 960 MiB") && found.message.ends_with("s8 and 2 more"),
            "{found:?}"
        );
    }
}
