//! What backups know about offset jumps. A shard skips offsets after a restore or a lost volume, so that none is used twice.
//! With a sync interval, it does so after a crash too.

use std::ops::Range;

use crate::format::manifest::Entry;

/// A durable shard jumps to the next multiple of this.
const OFFSETS_PER_EPOCH: u64 = 1_000_000_000_000_000;
/// No shard takes so many records between two backups. A quorum shard skips twice as many offsets.
const MAX_RECORDS_BETWEEN_BACKUPS: u64 = 1 << 35;

/// Whether these offsets, which have no record, are a jump. This is the rule of the brokers.
pub(super) const fn is_jump(from: u64, to: u64) -> bool {
    to.saturating_sub(from) >= felix_admin::SHORTEST_JUMP / 2
}

/// Whether a shard must have jumped between these two offsets, however many records it has taken.
pub(crate) const fn has_jumped(from: u64, to: u64) -> bool {
    is_jump(from.saturating_add(MAX_RECORDS_BETWEEN_BACKUPS), to)
}

/// Whether a shard of this stream has lost its volume between these two offsets. The jumps of a few crashes are as long as that of a
/// quorum shard, but they stay in their epoch.
pub(super) fn has_lost_volume(entry: &Entry, from: u64, to: u64) -> bool {
    has_jumped(from, to) && !(entry.has_sync_interval() && is_same_epoch(from, to))
}

/// Whether this gap has the jump of a crash, which may have lost acknowledged records. Its end need not be that of the jump, because
/// retention may have removed the records after it.
pub(crate) fn has_crash(entry: &Entry, gap: &Range<u64>) -> bool {
    entry.has_sync_interval() && is_jump(gap.start, gap.end) && !begins_epoch(gap.end)
}

/// The gaps that a restore uploads for one in the store. A new reader passes a jump silently, so the first offset of a crash's jump
/// becomes a gap of its own. More offsets would count as records in each lag.
pub(crate) fn uploaded_gaps(entry: &Entry, gap: Range<u64>) -> Vec<Range<u64>> {
    if has_crash(entry, &gap) {
        let second = gap.start + 1;
        vec![gap.start..second, second..gap.end]
    } else {
        vec![gap]
    }
}

/// An offset that no lost record has reached, if a shard has jumped between these two. It is not beyond the end of that jump.
pub(crate) const fn beyond_lost_records(from: u64, to: u64) -> u64 {
    if is_same_epoch(from, to) {
        from.saturating_add(MAX_RECORDS_BETWEEN_BACKUPS)
    } else {
        to - to % OFFSETS_PER_EPOCH
    }
}

/// Whether a durable shard may have jumped to this offset.
pub(crate) const fn begins_epoch(offset: u64) -> bool {
    offset.is_multiple_of(OFFSETS_PER_EPOCH)
}

/// Whether a quorum shard can get from one offset to the other. It stays in its offset epoch.
pub(crate) const fn is_same_epoch(one: u64, other: u64) -> bool {
    one / OFFSETS_PER_EPOCH == other / OFFSETS_PER_EPOCH
}

/// The offsets that a restored quorum shard has to skip before its own jump, if its records end at `end` and a backup has
/// `highest_end`. Its jump alone would lead to the offsets of an earlier restore.
pub(crate) fn skipped(end: u64, highest_end: u64) -> Option<Range<u64>> {
    (is_jump(end, highest_end) && is_same_epoch(end, highest_end)).then_some(end..highest_end)
}

/// The offset jump within a range of offsets that have no record, if there is one. A reader gets no gap for the jump of a restore.
/// But a backup and an upload need one, because the format marks each jump as a gap.
pub(crate) fn jump_in(hole: Range<u64>, is_compacted: bool) -> Option<Range<u64>> {
    // Compaction leaves holes of any length.
    let is_jump_from = |offset| !is_compacted && is_jump(offset, hole.end);
    let epoch = hole.end - hole.end % OFFSETS_PER_EPOCH;
    if is_jump_from(hole.start.max(epoch)) {
        return Some(hole);
    }
    // The first offsets of an epoch have had control batches. As a gap, they would look like damage.
    (hole.start < epoch).then_some(hole.start..epoch)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const EPOCH: u64 = OFFSETS_PER_EPOCH;
    /// That of a quorum shard.
    const JUMP: u64 = 1 << 36;

    #[test]
    fn a_busy_day_is_no_jump() {
        assert!(!has_jumped(3, 100_000 * 86_400));
        assert!(has_jumped(3, JUMP) && has_jumped(3, EPOCH));
    }

    #[test]
    fn only_the_jump_of_a_crash_is_uploaded_with_a_short_gap_before_it() {
        const CRASH: u64 = 10_000_000_000;
        let periodic = Entry {
            spec: json!({ "syncIntervalSeconds": 1 }),
            ..Entry::default()
        };
        for end in [CRASH, CRASH + 50, EPOCH + CRASH] {
            assert_eq!(uploaded_gaps(&periodic, 3..end), [3..4, 4..end]);
            assert_eq!(uploaded_gaps(&Entry::default(), 3..end).len(), 1);
        }
        for end in [5000, EPOCH] {
            assert_eq!(uploaded_gaps(&periodic, 3..end).len(), 1);
        }
    }

    #[test]
    fn a_long_hole_has_a_jump_that_ends_where_an_epoch_begins() {
        for short in [3..3, 3..5000, EPOCH..EPOCH + 2] {
            assert_eq!(jump_in(short, false), None);
        }
        assert_eq!(jump_in(3..2 * EPOCH + 2, false), Some(3..2 * EPOCH));
        for whole in [3..EPOCH, 3..1 << 32, 3..EPOCH + JUMP, EPOCH + 3..EPOCH + JUMP] {
            assert_eq!(jump_in(whole.clone(), false), Some(whole));
        }
    }

    #[test]
    fn only_a_new_epoch_is_a_jump_in_a_compacted_shard() {
        assert_eq!(jump_in(3..JUMP, true), None);
        assert_eq!(jump_in(3..EPOCH + JUMP, true), Some(3..EPOCH));
    }
}
