//! What the load of a benchmark needs of its stream and its brokers. Pure.
//!
//! A stream need not keep a whole row, because the publishers of felix-bench stay within a window of their slowest subscriber.

use felix_crds::{FelixBenchmarkSpec, LatencyPreset, LatencyRow, SweepSpec};

const MIB: u64 = 1 << 20;
/// That window, in bytes of values.
const WINDOW_BYTES: u64 = 8 * MIB;
/// The window of the sweeps open-messaging and backlog.
const KEYED_WINDOW_BYTES: u64 = 32 * MIB;
/// A value is never shorter than the header by which it is verified.
const SMALLEST_VALUE: u64 = 32;
/// What a log adds to each record.
const RECORD_OVERHEAD: u64 = 16;
/// What it adds to each batch.
const BATCH_OVERHEAD: u64 = 160;
/// Clients split larger batches.
const LARGEST_BATCH: u64 = MIB;

/// The most that a run needs at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Demand {
    /// Bytes of all logs that some subscriber has not read yet.
    pub(super) unread_bytes: u64,
    /// Size of its largest batch.
    pub(super) batch_bytes: u64,
    /// Connections of its clients.
    pub(super) connections: u64,
}

impl Demand {
    pub(super) fn of(spec: &FelixBenchmarkSpec) -> Self {
        let pods = count(spec.pods);
        let latency = spec.latency.iter();
        let rows = latency.flat_map(|latency| {
            latency
                .rows
                .clone()
                .into_iter()
                .flatten()
                .chain(latency.preset.into_iter().flat_map(largest_rows))
        });
        let sweeps = spec.sweep.iter().map(|sweep| Self::of_sweep(sweep, pods));
        let all = rows.map(|row| Self::of_row(&row, pods)).chain(sweeps);
        all.fold(Self::default(), |most, next| Self {
            unread_bytes: most.unread_bytes.max(next.unread_bytes),
            batch_bytes: most.batch_bytes.max(next.batch_bytes),
            connections: most.connections.max(next.connections),
        })
    }

    fn of_row(row: &LatencyRow, pods: u64) -> Self {
        let value = count(row.payload_bytes).max(SMALLEST_VALUE);
        let batch = count(row.batch).max(1);
        let mut unread = count(row.records) + count(row.warmup_records);
        // A publisher waits only for the subscribers of its own pod, so those of another may lag by the whole row.
        if pods == 1 {
            unread = unread.min((WINDOW_BYTES / value).max(2 * batch));
        }
        Self {
            unread_bytes: stored(unread, value, batch),
            batch_bytes: (value * batch).min(LARGEST_BATCH),
            connections: count(row.fanout) + pods,
        }
    }

    fn of_sweep(sweep: &SweepSpec, pods: u64) -> Self {
        let value = count(sweep.payload_bytes.unwrap_or(1024)).max(SMALLEST_VALUE);
        let keyed_clients = count(sweep.publishers.unwrap_or(4)) + count(sweep.consumers.unwrap_or(4));
        // The other sweeps last seconds, and twice the window covers the overhead of their small records.
        let paced = 2 * WINDOW_BYTES * pods;
        let (unread_bytes, batch_bytes, clients) = match sweep.name.as_str() {
            "open-messaging" => (2 * KEYED_WINDOW_BYTES, value, keyed_clients),
            "backlog" => {
                let backlog = sweep.backlog_bytes.map_or(3 << 30, i64::unsigned_abs);
                // The publishers go on while the consumers start again, and each record may be a batch.
                let records = (backlog + backlog / 4 + KEYED_WINDOW_BYTES) / value;
                (stored(records, value, 1), value, keyed_clients)
            }
            "payload" => (paced, LARGEST_BATCH, 8),
            "rate" => (paced, 0, 500),
            "requests" => (paced, 0, 400),
            _ => (paced, 0, 100),
        };
        Self {
            unread_bytes,
            batch_bytes,
            connections: clients + pods,
        }
    }
}

/// The rows of a preset of felix-bench that need the most: the batches of its smallest and of its largest records.
fn largest_rows(preset: LatencyPreset) -> [LatencyRow; 2] {
    let shapes = match preset {
        LatencyPreset::Quick => [(0, 4_500_000), (1024, 150_000)],
        LatencyPreset::Full => [(0, 5_000_000), (4096, 60_000)],
    };
    shapes.map(|(payload_bytes, records)| LatencyRow {
        payload_bytes,
        fanout: 10,
        batch: 64,
        records,
        warmup_records: 0,
    })
}

fn stored(records: u64, value: u64, batch: u64) -> u64 {
    records * (value + RECORD_OVERHEAD) + records.div_ceil(batch) * BATCH_OVERHEAD
}

fn count(number: i32) -> u64 {
    number.unsigned_abs().into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_windows_are_those_of_the_load_generator() {
        assert!(
            include_str!("../../../bench-jobs/latency/src/lib.rs")
                .contains("const WINDOW_BYTES: u64 = 8 << 20;")
        );
        assert!(
            include_str!("../../../bench-jobs/src/plan/keyed.rs")
                .contains("const IN_FLIGHT_BYTES: u64 = 32 << 20;")
        );
    }
}
