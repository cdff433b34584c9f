//! The stream that is created for a measurement: its name, and what it retains.

use clap::{Args, ValueEnum};
use felix_broker::{
    Compression, FullStreamSpec, RetentionSpec, SlowSubscriberPolicy, SlowSubscriberSpec, StreamClass,
};
use felix_latency::{Class, WINDOW_BYTES};
use serde::{Deserialize, Serialize};

/// The stream that is measured.
pub(crate) const STREAM: &str = "felix-bench";

/// The stream of idle connections, which gets no records.
pub(crate) const IDLE_STREAM: &str = "felix-bench-idle";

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

/// `--compression`: the stream's field of that name.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Codec {
    /// The same records, uncompressed.
    None,
    /// zstd at level 1.
    Zstd,
    /// LZ4.
    Lz4,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Zstd => Self::Zstd,
            Codec::Lz4 => Self::Lz4,
        }
    }
}

/// `--retention-mib`: a small retention that is at work before the measurement begins, so that segments are removed during it.
#[derive(Clone, Copy, Debug, Default, Args, Deserialize, Serialize)]
pub struct Retention {
    /// Felix: each shard keeps only this many MiB. Twice as much is published before the warm-up, so that retention is
    /// at work.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=1024))]
    pub retention_mib: Option<u64>,
}

impl Retention {
    pub(crate) fn bytes(self) -> Option<u64> {
        self.retention_mib.map(|mib| mib << 20)
    }

    /// The number of records of this size that each shard gets before the warm-up.
    pub(crate) fn filling(self, value_bytes: usize) -> u64 {
        self.bytes().map_or(0, |bytes| 2 * bytes / value_bytes as u64)
    }

    /// [`stream_spec`] with this retention.
    pub(crate) fn spec(self, class: Class) -> FullStreamSpec {
        let mut spec = stream_spec(class);
        if let Some(retention) = &mut spec.retention {
            retention.bytes = self.bytes().or(retention.bytes);
        }
        spec
    }
}

/// The stream of a broker that is started for a measurement. Nothing is dropped: subscribers pace the publisher, or read the log.
pub(crate) fn stream_spec(class: Class) -> FullStreamSpec {
    let usual = FullStreamSpec {
        ring_bytes: RING_BYTES,
        ..FullStreamSpec::memory()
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
