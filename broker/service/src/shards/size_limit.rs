//! Keeps a log within the size that its stream declares. Only the leader decides, by its own log, so a follower never refuses a batch
//! for this reason and a full shard causes no election. Pure.

use felix_admin::state_allowance;
use felix_catalogue::{RetentionSpec, StreamSpec};
use felix_log::LogSize;

/// What happens to a publisher's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Take,
    /// It is offered again after the next sync or removal of a segment.
    Wait,
    Refuse,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum SizeLimit {
    MaxBytes(MaxBytes),
    /// The `retention.bytes` of a team's stream, whose publishers must not outrun retention.
    Retention(u64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct MaxBytes {
    bytes: u64,
    /// See [`StreamSpec::replica_charge`].
    charge: u64,
}

impl SizeLimit {
    pub(crate) fn of(spec: &StreamSpec) -> Option<Self> {
        let bytes = spec.declared_bytes()?;
        if spec.max_bytes.is_some() {
            let charge = spec.replica_charge();
            return Some(Self::MaxBytes(MaxBytes { bytes, charge }));
        }
        spec.team.is_some().then_some(Self::Retention(bytes))
    }
}

/// The bytes that retention keeps. A compacted stream that declares no retention has a full history of at most a quarter of its
/// `maxBytes`. Otherwise the updates of a single key could fill the shard until they expire.
pub(crate) fn retention_bytes(spec: &StreamSpec) -> Option<u64> {
    let declared = spec.retention.unwrap_or_default();
    if spec.compaction.is_some() && declared == RetentionSpec::default() {
        return spec.max_bytes.map(|bytes| bytes / 4);
    }
    declared.bytes
}

/// The verdict for a log with this `retention.bytes`. `beside_records` gets the allowance, and returns what retention does not count.
pub(crate) fn pace_to_retention(
    limit: u64,
    size: LogSize,
    unsynced: u64,
    beside_records: impl FnOnce(u64) -> u64,
) -> Verdict {
    let allowance = state_allowance(Some(limit));
    // The oldest segment does not count, because only further records let retention remove it.
    if size.later_bytes + unsynced <= limit.saturating_add(allowance) {
        return Verdict::Take;
    }
    let is_removal_due = size.later_bytes >= limit + beside_records(allowance);
    if is_removal_due || unsynced > 0 {
        Verdict::Wait
    } else {
        Verdict::Take
    }
}

/// Whether control batches have taken the log of a team's stream above its charge. Those are never refused, because retention and
/// deletions need them. The oldest segment does not count, since it may date from a higher limit.
pub(crate) fn is_above_charge(spec: &StreamSpec, size: LogSize) -> bool {
    // A failover leaves the parts of an unfinished snapshot behind, just when all members join again.
    let unfinished = spec.compaction.and(spec.max_bytes).unwrap_or(0);
    spec.team.is_some() && size.later_bytes > spec.replica_charge().saturating_add(unfinished)
}

/// A new snapshot does not count while it is written, or publishers would be refused in each round.
const fn used_bytes(size: LogSize) -> u64 {
    size.bytes - size.new_snapshot_bytes
}

/// The log of a replica may already have some of the `unsynced` bytes, so those are no reason to refuse.
const fn verdict(room: u64, unsynced: u64) -> Verdict {
    if room == 0 {
        Verdict::Refuse
    } else if unsynced >= room {
        Verdict::Wait
    } else {
        Verdict::Take
    }
}

impl MaxBytes {
    /// The shard refuses records from 1 on.
    pub(crate) fn used_ratio(self, size: LogSize) -> f64 {
        used_bytes(size) as f64 / self.bytes as f64
    }

    pub(crate) const fn admit_records(self, size: LogSize, unsynced: u64) -> Verdict {
        verdict(self.bytes.saturating_sub(used_bytes(size)), unsynced)
    }

    /// Deletions may exceed the limit, because they let a compacted log shrink. They leave room for a snapshot of all that is not in
    /// the `history` below the horizon.
    pub(crate) fn admit_deletions(self, size: LogSize, history: u64, unsynced: u64) -> Verdict {
        let max_live_bytes = self.bytes.saturating_add(state_allowance(Some(self.bytes)));
        let room = max_live_bytes.saturating_sub(used_bytes(size).saturating_sub(history));
        verdict(room.min(self.spare_bytes(size)), unsynced)
    }

    /// Whether the next snapshot has to wait for retention. While that keeps the `history`, a snapshot only adds to the log.
    pub(crate) const fn defers_snapshot(self, size: LogSize, history: u64) -> bool {
        history > 0 && size.bytes.saturating_sub(history) > self.spare_bytes(size)
    }

    /// What the log has left of its charge.
    pub(crate) const fn spare_bytes(self, size: LogSize) -> u64 {
        self.charge.saturating_sub(used_bytes(size))
    }
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    const MIB: u64 = 1 << 20;
    const LIMIT: MaxBytes = MaxBytes {
        bytes: 64 * MIB,
        charge: 192 * MIB,
    };

    fn size(mib: u64) -> LogSize {
        LogSize {
            bytes: mib * MIB,
            later_bytes: mib * MIB,
            ..LogSize::default()
        }
    }

    #[test]
    fn max_bytes_shortens_only_a_history_that_nobody_has_declared() {
        let kept = |spec: &str| retention_bytes(&serde_json::from_str(spec).unwrap());
        let specs = [
            r#"{"maxBytes": 80, "compaction": {}}"#,
            r#"{"maxBytes": 80, "compaction": {}, "retention": {"bytes": 70}}"#,
            r#"{"maxBytes": 80, "compaction": {}, "retention": {"ageSeconds": 3600}}"#,
            r#"{"maxBytes": 80}"#,
        ];
        assert_eq!(specs.map(kept), [Some(20), Some(70), None, None]);
    }

    #[test]
    fn only_the_log_of_a_team_can_be_above_its_charge() {
        let mut spec = StreamSpec {
            max_bytes: Some(64 * MIB),
            ..StreamSpec::memory()
        };
        assert!(!is_above_charge(&spec, size(97)));
        spec.team = Some("shop".to_owned());
        assert_eq!(
            [96, 97].map(|log| is_above_charge(&spec, size(log))),
            [false, true]
        );
    }

    #[test]
    fn only_synced_bytes_outside_a_new_snapshot_refuse_records() {
        assert_eq!(LIMIT.admit_records(size(63), 0), Take);
        assert_eq!(LIMIT.admit_records(size(63), MIB), Wait);
        assert_eq!(LIMIT.admit_records(size(64), 0), Refuse);
        let in_round = LogSize {
            new_snapshot_bytes: 30 * MIB,
            ..size(90)
        };
        assert_eq!(LIMIT.admit_records(in_round, 0), Take);
    }

    #[test]
    fn deletions_and_snapshots_stay_within_the_charge() {
        let deletions = |log, history| LIMIT.admit_deletions(size(log), history * MIB, 0);
        assert_eq!([deletions(79, 0), deletions(80, 0)], [Take, Refuse]);
        assert_eq!([deletions(128, 64), deletions(192, 150)], [Take, Refuse]);
        let defers = |log, history| LIMIT.defers_snapshot(size(log), history * MIB);
        assert_eq!(
            [defers(128, 64), defers(129, 64), defers(500, 0)],
            [false, true, false]
        );
    }

    #[test]
    fn publishers_wait_only_for_a_sync_or_a_removal_that_will_come() {
        let pace = |log, unsynced, beside| pace_to_retention(8 * MIB, size(log), unsynced, |_| beside * MIB);
        assert_eq!(
            [pace(24, 0, 0), pace(24, 1, 0), pace(25, 0, 0), pace(25, 0, 20)],
            [Take, Wait, Wait, Take]
        );
    }
}
