//! The counters of the logs: group commits, reads and gaps.

use felix_log::{GroupCommit, Read};
use felix_wire::{Gap, GapReason, Lost};
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

use super::LatencyHistogram;

#[derive(Debug, Default)]
pub(crate) struct LogMetrics {
    pub(crate) sync_time: LatencyHistogram,
    pub(crate) journal: GroupCommits,
    pub(crate) read_bytes: Counter,
    pub(crate) not_kept: Counter,
    pub(crate) damaged: Counter,
    pub(crate) compaction: CompactionMetrics,
    pub(crate) deferring_shards: Gauge,
}

#[derive(Debug, Default)]
pub(crate) struct CompactionMetrics {
    pub(crate) rounds: Counter,
    pub(crate) failures: Counter,
    pub(crate) written_bytes: Counter,
    pub(crate) throttled: Counter,
    pub(crate) backlog_bytes: Gauge,
    pub(crate) snapshot_bytes: Gauge,
}

#[derive(Debug, Default)]
pub(crate) struct GroupCommits {
    pub(crate) syncs: Counter,
    pub(crate) batches: Counter,
    pub(crate) bytes: Counter,
}

impl LogMetrics {
    pub(crate) fn observe_commit(&self, commit: GroupCommit) {
        self.sync_time
            .observe(u64::try_from(commit.sync_time.as_nanos()).unwrap_or(u64::MAX));
        self.journal.syncs.inc();
        self.journal.batches.inc_by(commit.batches);
        self.journal.bytes.inc_by(commit.bytes);
    }

    /// How often logs were synced.
    pub(crate) fn syncs(&self) -> u64 {
        self.journal.syncs.get()
    }

    /// A subscription has got a gap of a snapshot. Nobody knows how many records it stands for, so it counts as one.
    pub(crate) fn observe_snapshot_gap(&self, reason: GapReason) {
        self.skipped(reason).inc();
    }

    fn skipped(&self, reason: GapReason) -> &Counter {
        if reason == GapReason::Damaged {
            &self.damaged
        } else {
            &self.not_kept
        }
    }

    /// A log was read for a subscription.
    pub(crate) fn observe_read(&self, read: &Read) {
        match read {
            Read::Batches(batches) => self
                .read_bytes
                .inc_by(batches.iter().map(|batch| batch.len() as u64).sum()),
            Read::Gap(gap) => self.skipped(gap.reason).inc_by(skipped_in(*gap)),
        };
    }
}

/// For how many skipped records a gap counts.
pub(crate) fn skipped_in(gap: Gap) -> u64 {
    match gap.to {
        _ if gap.lost == Lost::Unknown => 0,
        // Retention has removed an offset jump too, so nobody knows the number of records.
        Some(to) if felix_log::is_offset_jump(gap.from, to) => 1,
        Some(to) => gap.from.distance_to(to),
        None => 0,
    }
}
