//! Decides when a round is due, and how much publishers may add until it has ended.
//!
//! At the end of a round the log has two snapshots, the backlog with which the round began, and what was published meanwhile. With
//! the numbers here that is 2 + 3/4 + 1/3 snapshots, and [`RESERVE_BYTES`].
//!
//! While retention keeps the full history, it keeps every snapshot in there too. Rounds then come less often, so that those snapshots
//! add only a tenth to the history.

use core::time::Duration;

use super::snapshot::Snapshot;

/// A smaller backlog is not worth a round.
const MIN_BACKLOG_BYTES: u64 = 1 << 20;
/// In a long history, a backlog may grow to this many times its snapshot. A late joiner reads it all.
const HISTORY_PER_SNAPSHOT: u64 = 10;
/// Replaced and deleted values leave the snapshot within this time, or within half of the retention's age if that is longer.
const MAX_DELAY: Duration = Duration::from_secs(24 * 3600);
/// The credit of a shard when its round becomes due. Publishers that are slower than compaction never use it up.
const RESERVE_BYTES: i64 = 8 << 20;
/// Rounds read this many bytes for each byte of credit. A round reads the snapshot once and its backlog twice.
const READ_PER_CREDIT: u64 = 7;

/// The age at which a record makes a round due, in a shard whose retention has this age.
pub(super) fn round_delay(retention_age: Duration) -> Duration {
    MAX_DELAY.max(retention_age / 2)
}

/// The log of a shard from its horizon on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Its bytes, without those of the snapshot.
    pub bytes: u64,
    /// The bytes of the snapshot.
    pub snapshot_bytes: u64,
    /// The age of its first batch, if it may have records.
    pub age: Option<Duration>,
    /// The bytes of full history that retention keeps below the horizon.
    pub history_bytes: u64,
    /// The most bytes that retention keeps, if it has such a limit.
    pub retention_bytes: Option<u64>,
    /// How long retention keeps the history, and the snapshots in it.
    pub retention_age: Duration,
}

impl Backlog {
    /// The backlog of a log that has `log_bytes` from the snapshot's horizon on.
    pub const fn new(snapshot: &Snapshot, log_bytes: u64, age: Option<Duration>) -> Self {
        Self {
            bytes: log_bytes.saturating_sub(snapshot.bytes),
            snapshot_bytes: snapshot.bytes,
            age,
            history_bytes: 0,
            retention_bytes: None,
            retention_age: Duration::ZERO,
        }
    }

    /// Whether a round is due. A limit that grows with the snapshot keeps both the writes and a late joiner's reads in proportion.
    pub fn needs_round(&self) -> bool {
        self.bytes > self.limit() || self.age >= Some(round_delay(self.retention_age))
    }

    /// Whether a round may free a volume that is full: there are new records, and retention waits for the horizon.
    pub const fn may_free_space(&self) -> bool {
        self.age.is_some() && self.history_bytes == 0
    }

    /// While retention keeps older history, it would keep the backlog too, so a later round costs no space.
    fn limit(&self) -> u64 {
        let in_history = (2 * self.history_bytes)
            .min(self.retention_bytes.unwrap_or(u64::MAX))
            .min(self.snapshot_bytes.saturating_mul(HISTORY_PER_SNAPSHOT));
        MIN_BACKLOG_BYTES.max(self.snapshot_bytes / 4 * 3).max(in_history)
    }
}

/// Converts the bytes that a round reads into progress. A round that fills its table of keys n times reads n times as much for the
/// same backlog, so each byte counts an n-th.
#[derive(Debug)]
pub(super) struct ProgressMeter {
    /// The backlog at which the round became due.
    due_bytes: u64,
    indexed_bytes: u64,
    full_tables: u64,
    /// How many tables the round is expected to need.
    tables: u64,
}

impl ProgressMeter {
    pub(super) fn new(old: &Snapshot) -> Self {
        Self {
            due_bytes: Backlog::new(old, 0, None).limit(),
            indexed_bytes: 0,
            full_tables: 0,
            tables: 1,
        }
    }

    /// Returns what these bytes count for.
    pub(super) const fn read(&mut self, bytes: u64, are_indexed: bool) -> u64 {
        self.indexed_bytes += if are_indexed { bytes } else { 0 };
        bytes.div_ceil(self.tables)
    }

    pub(super) fn table_has_filled(&mut self) {
        self.full_tables += 1;
        let expected = (self.due_bytes * self.full_tables).div_ceil(self.indexed_bytes.max(1));
        self.tables = expected.max(self.full_tables + 1);
    }
}

/// The bytes that publishers may add to a compacted shard before they have to wait. A batch may overdraw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishCredit {
    bytes: i64,
    is_measured: bool,
}

impl Default for PublishCredit {
    fn default() -> Self {
        Self {
            bytes: RESERVE_BYTES,
            is_measured: false,
        }
    }
}

impl PublishCredit {
    /// Follows a new measurement. Beyond the limit of the backlog only [grants](Self::grant) add credit.
    ///
    /// The first measurement also shows how much of the reserve publishers have used in earlier terms. Otherwise each restart during
    /// a round would let the log grow by another reserve.
    pub fn follow(&mut self, backlog: &Backlog) {
        let limit = backlog.limit();
        self.bytes = if backlog.bytes <= limit {
            RESERVE_BYTES.saturating_add_unsigned(limit - backlog.bytes)
        } else if self.is_measured {
            self.bytes.min(RESERVE_BYTES)
        } else {
            RESERVE_BYTES
                .saturating_sub_unsigned(backlog.bytes - limit)
                .max(0)
        };
        self.is_measured = true;
    }

    /// A batch of `bytes` was appended.
    pub const fn spend(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_sub_unsigned(bytes);
    }

    /// A round of any shard has made `bytes` of [progress](super::Round::take). This is one of `shards` whose credit [is low](Self::is_low).
    pub fn grant(&mut self, bytes: u64, shards: usize) {
        let share = bytes.div_ceil(READ_PER_CREDIT * shards as u64);
        self.bytes = self
            .bytes
            .max(self.bytes.saturating_add_unsigned(share).min(RESERVE_BYTES));
    }

    /// Whether the shard's backlog has passed its limit, and publishers draw on the reserve.
    pub const fn is_low(self) -> bool {
        self.bytes < RESERVE_BYTES
    }

    /// Whether publishers have to wait.
    pub const fn is_used_up(self) -> bool {
        self.bytes <= 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn backlog(bytes: u64, snapshot_bytes: u64) -> Backlog {
        Backlog {
            bytes,
            snapshot_bytes,
            ..Backlog::default()
        }
    }

    /// Publishes all that the credit allows, and returns its bytes.
    fn flood(credit: &mut PublishCredit) -> u64 {
        let mut bytes = 0;
        while !credit.is_used_up() {
            credit.spend(MIB / 16);
            bytes += MIB / 16;
        }
        bytes
    }

    #[test]
    fn a_round_is_due_beyond_three_quarters_of_the_snapshot_or_after_a_day() {
        assert!(!backlog(MIB, 0).needs_round() && backlog(MIB + 1, 0).needs_round());
        assert!(!backlog(75 * MIB, 100 * MIB).needs_round() && backlog(76 * MIB, 100 * MIB).needs_round());
        let aged = |hours: u64| Backlog {
            age: Some(Duration::from_secs(hours * 3600)),
            ..backlog(1000, 0)
        };
        assert!(!aged(23).needs_round() && aged(24).needs_round());
        let kept_for_ten_days = |hours| Backlog {
            retention_age: Duration::from_secs(240 * 3600),
            ..aged(hours)
        };
        assert!(!kept_for_ten_days(119).needs_round() && kept_for_ten_days(120).needs_round());
    }

    #[test]
    fn the_snapshots_in_a_history_take_a_tenth_of_it_and_three_times_the_live_data() {
        for live in [MIB, 4 * MIB, 100 * MIB] {
            let mut now = Backlog::default();
            let mut snapshots = 0;
            for history in (1..=2000).map(|step| step * live / 16) {
                now.bytes += live / 16;
                if now.needs_round() {
                    now.history_bytes += now.bytes + now.snapshot_bytes;
                    now.bytes = 0;
                    now.snapshot_bytes = live.min(history);
                    snapshots += now.snapshot_bytes;
                }
                assert!(
                    snapshots <= history / 10 + 3 * live,
                    "{snapshots} beside {history}"
                );
                assert!(now.bytes <= 10 * live, "a late joiner reads {}", now.bytes);
            }
        }
    }

    #[test]
    fn history_that_retention_is_about_to_remove_puts_off_no_round() {
        let after_a_round = Backlog {
            history_bytes: 200 * MIB,
            retention_bytes: Some(MIB),
            ..backlog(76 * MIB, 100 * MIB)
        };
        assert!(after_a_round.needs_round());
    }

    #[test]
    fn flooded_shards_take_less_than_three_and_a_half_times_their_snapshots() {
        const SNAPSHOT: u64 = 100 * MIB;
        for count in [1, 2, 3, 10] {
            let mut shards = alloc::vec![(PublishCredit::default(), 0); count];
            for compacted in (0..count).cycle().take(20 * count) {
                for (credit, bytes) in &mut shards {
                    credit.follow(&backlog(*bytes, SNAPSHOT));
                    *bytes += flood(credit);
                }
                let below_horizon = shards[compacted].1;
                assert!(
                    backlog(below_horizon, SNAPSHOT).needs_round(),
                    "publishers wait for no round"
                );
                for _ in 0..(SNAPSHOT + 2 * below_horizon) / MIB {
                    for (credit, bytes) in &mut shards {
                        credit.grant(MIB, count);
                        *bytes += flood(credit);
                    }
                }
                let logs = SNAPSHOT + shards.iter().map(|(_, bytes)| SNAPSHOT + bytes).sum::<u64>();
                assert!(
                    2 * logs < 7 * SNAPSHOT * count as u64,
                    "{count} shards take {logs} bytes"
                );
                shards[compacted].1 -= below_horizon;
            }
        }
    }

    #[test]
    fn a_new_term_gets_only_what_is_left_of_the_reserve() {
        for (backlog_mib, credit_mib) in [(0, 9), (1, 8), (6, 3), (9, 0), (100, 0)] {
            let mut credit = PublishCredit::default();
            credit.follow(&backlog(backlog_mib * MIB, 0));
            assert_eq!(flood(&mut credit), credit_mib * MIB);
            credit.grant(1, 1);
            assert!(
                !credit.is_used_up(),
                "publishers are stopped, and not slowed down"
            );
        }
    }

    #[test]
    fn grants_refill_the_reserve_and_no_more() {
        let mut credit = PublishCredit::default();
        credit.follow(&backlog(0, 0));
        credit.spend(MIB);
        assert!(!credit.is_low());
        assert_eq!(flood(&mut credit), 8 * MIB);
        credit.follow(&backlog(9 * MIB, 0));
        assert!(credit.is_used_up());
        credit.grant(1000 * MIB, 1);
        assert!(!credit.is_low());
        assert_eq!(flood(&mut credit), 8 * MIB);
    }
}
