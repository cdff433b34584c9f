//! The state of the volume and of all logs at one moment, for the metrics and the admin API.

use std::cmp::Reverse;

use felix_log::{JournalStatus, ShardState, Space, Volume};

use crate::shards::streams::{LiveStreams, MAX_SERIES, OTHERS};

#[derive(Debug, Default)]
pub(crate) struct StorageReport {
    pub(crate) space: Space,
    /// See [`Volume::kept_bytes`].
    pub(crate) kept_bytes: u64,
    /// Whether some shard refuses records for lack of space, or would do so.
    pub(crate) is_full: bool,
    pub(crate) damaged_shards: u64,
    /// See [`Volume::crash_jumps`].
    pub(crate) crashed_shards: u64,
    pub(crate) journal: JournalStatus,
    /// The bytes of the largest streams, and of all others together.
    pub(crate) bytes: Vec<(String, u64)>,
    shards: [u64; ShardState::ALL.len()],
}

impl StorageReport {
    pub(crate) fn of(streams: &LiveStreams) -> Self {
        let volume = streams.storage().volume();
        let space = streams.storage().space();
        let mut report = Self {
            space,
            kept_bytes: streams.storage().kept_bytes(space),
            crashed_shards: volume.map_or(0, Volume::crash_jumps),
            journal: volume.map(Volume::journal_status).unwrap_or_default(),
            ..Self::default()
        };
        for stream in streams.durable() {
            let mut bytes = 0;
            for (_, status) in stream.stored() {
                bytes += status.bytes;
                report.shards[status.state as usize] += 1;
                report.damaged_shards += u64::from(!status.damaged.is_empty());
            }
            report.bytes.push((stream.name().to_string(), bytes));
        }
        report.is_full = streams.storage().is_full() || report.shards_that_are(ShardState::Full) > 0;
        if report.bytes.len() > MAX_SERIES {
            report.bytes.sort_by_key(|(_, bytes)| Reverse(*bytes));
            let others = report.bytes.drain(MAX_SERIES..).map(|(_, bytes)| bytes).sum();
            report.bytes.push((OTHERS.to_owned(), others));
        }
        report
    }

    pub(crate) const fn shards_that_are(&self, state: ShardState) -> u64 {
        self.shards[state as usize]
    }
}
