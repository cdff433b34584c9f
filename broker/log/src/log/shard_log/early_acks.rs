//! A log with a sync interval *releases* batches before their sync, so that the shard acknowledges and delivers them early. This is
//! what it knows of them. Pure.

use std::{collections::VecDeque, time::Duration};

use felix_wire::{Batch, Offset};

/// The mark is cleared after this long without a record. Then a crash causes no gap, but the next record waits for its sync.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// The state of the mark [`HardState::ACKS_EARLY`](crate::HardState::ACKS_EARLY).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mark {
    /// The next hard state lacks it. The disk may still have it.
    #[default]
    Cleared,
    /// The hard states from this serial number on have it, and none of them is synced yet.
    Saving(u64),
    /// It is on the disk, so batches may be released.
    Synced,
}

#[derive(Debug, Default)]
pub(super) struct EarlyAcks {
    pub(super) interval: Option<Duration>,
    pub(super) mark: Mark,
    /// When the log has last accepted records with an interval.
    pub(super) last_record_at: Duration,
    /// Nothing is released while a state file is being prepared.
    pub(super) is_paused: bool,
    /// Whether the log is in [`Queues::deferred`](super::Queues::deferred).
    pub(super) is_deferred: bool,
    /// The batches that are released and not yet synced, each with the time of its release. They follow the synced ones.
    batches: VecDeque<(Batch, Duration)>,
    bytes: u64,
}

impl EarlyAcks {
    /// The last batch that is released and not yet synced.
    pub(super) fn last(&self) -> Option<&Batch> {
        self.batches.back().map(|(batch, _)| batch)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The released batches from the one that holds `offset` on. There are none if that one is synced.
    pub(super) fn starting_at(&self, offset: Offset) -> impl Iterator<Item = &Batch> {
        let begun = self
            .batches
            .partition_point(|(batch, _)| batch.base_offset() <= offset);
        let holder = begun
            .checked_sub(1)
            .filter(|at| offset < self.batches[*at].0.next_offset());
        let from = holder.unwrap_or(self.batches.len());
        self.batches.range(from..).map(|(batch, _)| batch)
    }

    /// Whether the oldest released batch has waited less than the interval divided by `parts`. False without an interval.
    pub(super) fn is_within_interval(&self, parts: u32, now: Duration) -> bool {
        let waited = self.batches.front().map(|(_, then)| now.saturating_sub(*then));
        self.interval
            .is_some_and(|interval| waited.unwrap_or_default() < interval / parts)
    }

    pub(super) fn release(&mut self, batch: Batch, now: Duration) {
        self.bytes += batch.len() as u64;
        self.batches.push_back((batch, now));
    }

    pub(super) fn synced_to(&mut self, offset: Offset) {
        let before = self.batches.len();
        while let Some((batch, _)) = self
            .batches
            .pop_front_if(|(batch, _)| batch.next_offset() <= offset)
        {
            self.bytes -= batch.len() as u64;
        }
        self.batches.shrink_to(2 * before);
    }

    pub(super) const fn hard_state_synced(&mut self, serial: u64) {
        if matches!(self.mark, Mark::Saving(first) if first <= serial) {
            self.mark = Mark::Synced;
        }
    }

    pub(super) fn clear_mark_if_quiet(&mut self, now: Duration) {
        if self.is_empty() && now.saturating_sub(self.last_record_at) >= QUIET_TIME {
            self.mark = Mark::Cleared;
        }
    }
}
