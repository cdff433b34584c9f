//! The metrics of the volume and its logs.

use felix_log::ShardState;
use prometheus_client::{metrics::counter::Counter, registry::Registry};

use super::{counters, gauge, gauges, register};
use crate::{
    base::metrics::{LogMetrics, log::GroupCommits, table::*},
    shards::storage_report::StorageReport,
};

pub(super) fn register_storage(registry: &mut Registry, counted: &LogMetrics, report: &StorageReport) {
    register(registry, &SYNC_TIME, counted.sync_time.clone());
    let by_file = |counter: fn(&GroupCommits) -> &Counter| {
        counters([
            ([("file", "journal")], counter(&counted.journal).get()),
            ([("file", "segment")], counter(&counted.segments).get()),
        ])
    };
    register(registry, &SYNCS, by_file(|commits| &commits.syncs));
    register(registry, &SYNCED_BATCHES, by_file(|commits| &commits.batches));
    register(registry, &SYNCED_BYTES, by_file(|commits| &commits.bytes));
    register(registry, &READ_BYTES, counted.read_bytes.clone());
    let skipped = [("not_kept", &counted.not_kept), ("damaged", &counted.damaged)];
    let skipped = skipped.map(|(reason, counter)| ([("reason", reason)], counter.get()));
    register(registry, &SKIPPED, counters(skipped));
    let bytes = report
        .bytes
        .iter()
        .map(|(stream, bytes)| ([("stream", stream.clone())], *bytes));
    register(registry, &LOG_BYTES, gauges(bytes));
    let states = ShardState::ALL.map(|state| ([("state", state.name())], report.shards_that_are(state)));
    register(registry, &LOG_SHARDS, gauges(states));
    register(registry, &DAMAGED_SHARDS, gauge(report.damaged_shards));
    register(registry, &DEFERRING_SHARDS, counted.deferring_shards.clone());
    register_compaction(registry, counted);
    register_direct_segments(registry, counted, report);
    register(registry, &VOLUME_FREE, gauge(report.space.free));
    register(registry, &VOLUME_KEPT, gauge(report.kept_bytes));
    register(registry, &VOLUME_SIZE, gauge(report.space.size));
    register(registry, &VOLUME_FULL, gauge(u64::from(report.is_full)));
}

fn register_compaction(registry: &mut Registry, LogMetrics { compaction, .. }: &LogMetrics) {
    register(registry, &COMPACTION_ROUNDS, compaction.rounds.clone());
    register(registry, &COMPACTION_FAILURES, compaction.failures.clone());
    register(registry, &COMPACTION_BYTES, compaction.written_bytes.clone());
    register(registry, &COMPACTION_THROTTLED, compaction.throttled.clone());
    register(registry, &COMPACTION_BACKLOG, compaction.backlog_bytes.clone());
    register(registry, &COMPACTION_SNAPSHOTS, compaction.snapshot_bytes.clone());
}

fn register_direct_segments(registry: &mut Registry, counted: &LogMetrics, report: &StorageReport) {
    let (new, recycled) = report.direct_segments_begun;
    let begun = [([("file", "new")], new), ([("file", "recycled")], recycled)];
    register(registry, &DIRECT_SEGMENTS, counters(begun));
    register(
        registry,
        &DIRECT_SEGMENTS_WITHHELD,
        counted.direct_segments_withheld.clone(),
    );
    register(
        registry,
        &DIRECT_IO_REFUSED,
        gauge(u64::from(report.is_direct_io_refused)),
    );
    register(registry, &SPARE_FILES, gauge(report.spare_files));
}
