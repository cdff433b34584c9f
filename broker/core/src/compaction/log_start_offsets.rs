//! [`LogStartOffsets`]: when the offsets of a shard have left its full history, which decides how long its deletions have to stay.
//!
//! A deleted value is served until retention removes its deletion from the log. That waits for a round, so in a quiet shard it may
//! be long after the history's age. A reader that has just got the value still needs time to reach the deletion.

use core::time::Duration;

use felix_wire::{Nanos, Offset};

use super::backlog::round_delay;
use super::snapshot::Snapshot;
use super::times::{MAX_TIMES, Times};

/// The first offsets of a log that a leader has seen in its term, each with the time at which it saw it first.
#[derive(Clone, Debug, Default)]
pub struct LogStartOffsets(Times);

impl LogStartOffsets {
    /// The log begins at `first` now.
    pub fn note(&mut self, first: Offset, now: Nanos) {
        self.0.add(first, now);
        self.0.thin(MAX_TIMES);
    }

    /// The offset from which no deletion may expire yet. A deletion stays in the snapshot for as long as `retention` exceeds the age of
    /// the full `history`, however late it has left that history.
    pub fn keeps_deletions_from(
        &self,
        snapshot: &Snapshot,
        retention: Duration,
        history: Duration,
        now: Nanos,
    ) -> Offset {
        if retention <= history {
            return Offset(u64::MAX);
        }
        let seen = self.0.older_than(retention.saturating_sub(history), now);
        // What was removed before this term counts as removed when its round was due at the latest. Otherwise frequent restarts would
        // keep all deletions for ever.
        let overdue = snapshot.older_than(retention.saturating_add(round_delay(history)), now);
        seen.max(overdue.min(self.0.first()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;

    const fn at(hour: u64) -> Nanos {
        Nanos(hour * HOUR * 1_000_000_000)
    }

    /// The offsets below 10 were appended in hour 1, and the history lasts an hour.
    fn kept_from(log_start_offsets: &LogStartOffsets, retention_hours: u64, hour: u64) -> u64 {
        let mut snapshot = Snapshot::default();
        snapshot.times.add(Offset(10), at(1));
        let [retention, history] = [retention_hours, 1].map(|hours| Duration::from_secs(hours * HOUR));
        log_start_offsets
            .keeps_deletions_from(&snapshot, retention, history, at(hour))
            .0
    }

    #[test]
    fn the_time_counts_from_the_removal_however_late_that_is() {
        for removed in [2, 25, 100] {
            let mut log_start_offsets = LogStartOffsets::default();
            log_start_offsets.note(Offset(0), at(0));
            assert_eq!(kept_from(&log_start_offsets, 3, removed), 0);
            (removed..=removed + 1).for_each(|hour| log_start_offsets.note(Offset(10), at(hour)));
            let kept = [1, 2].map(|later| kept_from(&log_start_offsets, 3, removed + later));
            assert_eq!(kept, [0, 10], "{removed}");
        }
    }

    #[test]
    fn restarts_keep_a_deletion_for_at_most_a_day_longer() {
        let after_restart = |hour| {
            let mut log_start_offsets = LogStartOffsets::default();
            log_start_offsets.note(Offset(10), at(hour));
            kept_from(&log_start_offsets, 3, hour)
        };
        assert_eq!([27, 28].map(after_restart), [0, 10]);
    }

    #[test]
    fn a_retention_within_the_history_counts_only_from_the_append() {
        assert_eq!(kept_from(&LogStartOffsets::default(), 1, 2), u64::MAX);
    }
}
