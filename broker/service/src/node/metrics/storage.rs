//! The metrics of the volume and its logs.

use felix_log::{JournalStatus, ShardState};
use prometheus_client::{
    metrics::counter::{ConstCounter, Counter},
    registry::Registry,
};

use super::{counters, gauge, gauges, register};
use crate::{
    base::metrics::{LogMetrics, table::*},
    shards::storage_report::StorageReport,
};

pub(super) fn register_storage(registry: &mut Registry, counted: &LogMetrics, report: &StorageReport) {
    register(registry, &SYNC_TIME, counted.sync_time.clone());
    let of_journal = |counter: &Counter| counters([([("file", "journal")], counter.get())]);
    register(registry, &SYNCS, of_journal(&counted.journal.syncs));
    register(registry, &SYNCED_BATCHES, of_journal(&counted.journal.batches));
    register(registry, &SYNCED_BYTES, of_journal(&counted.journal.bytes));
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
    register(registry, &CRASHED_SHARDS, gauge(report.crashed_shards));
    register(registry, &DEFERRING_SHARDS, counted.deferring_shards.clone());
    register_compaction(registry, counted);
    register_journal(registry, report.journal);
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

fn register_journal(registry: &mut Registry, journal: JournalStatus) {
    let bytes = [
        ([("state", "live")], journal.bytes.live),
        ([("state", "dead")], journal.bytes.dead),
    ];
    register(registry, &JOURNAL_BYTES, gauges(bytes));
    register(registry, &SETTLED_BYTES, ConstCounter::new(journal.settled_bytes));
    register(
        registry,
        &DIRECT_IO_REFUSED,
        gauge(u64::from(journal.is_direct_io_refused)),
    );
}
