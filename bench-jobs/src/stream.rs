//! The stream that is created for a measurement: its name, and what it retains.

use felix_broker::{FullStreamSpec, RetentionSpec, SlowSubscriberPolicy, SlowSubscriberSpec, StreamClass};
use felix_latency::{Class, WINDOW_BYTES};

/// The stream that is measured.
pub(crate) const STREAM: &str = "felix-bench";

/// The stream of one of the copies of a case.
pub(crate) fn stream_of(copy: usize) -> String {
    match copy {
        0 => STREAM.into(),
        _ => format!("{STREAM}-{copy}"),
    }
}

/// Bytes of recent batches that the embedded broker keeps: enough that subscribers are served from memory, small enough
/// that most of a run is not in it.
const RING_BYTES: u64 = 64 << 20;

/// Bytes that a durable shard keeps, so that a long run does not fill the disk.
pub(crate) const RETAINED_BYTES: u64 = 2 << 30;

/// The same for each of the three replicas of a quorum shard, which share one disk here.
pub(crate) const RETAINED_BYTES_PER_REPLICA: u64 = 1 << 30;

/// The stream of a broker that is started for a measurement. Nothing is dropped: subscribers pace the publisher, or read the log.
pub(crate) fn stream_spec(class: Class) -> FullStreamSpec {
    let usual = FullStreamSpec {
        ring_bytes: RING_BYTES,
        ..FullStreamSpec::default()
    };
    let on_disk = |class, bytes| FullStreamSpec {
        class,
        retention: Some(RetentionSpec {
            age_seconds: None,
            bytes: Some(bytes),
        }),
        ..usual.clone()
    };
    match class {
        Class::Memory => FullStreamSpec {
            slow_subscriber: SlowSubscriberSpec {
                policy: SlowSubscriberPolicy::Block,
                window_bytes: WINDOW_BYTES,
                allow_block: true,
            },
            ..usual
        },
        Class::Durable => on_disk(StreamClass::Durable, RETAINED_BYTES),
        Class::Quorum => on_disk(StreamClass::Quorum, RETAINED_BYTES_PER_REPLICA),
    }
}
