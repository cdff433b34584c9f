//! What backups know about offset jumps. A shard skips offsets after a restore or a lost volume, so that none is used twice.

use std::ops::Range;

/// A durable shard jumps to the next multiple of this.
const OFFSETS_PER_EPOCH: u64 = 1_000_000_000_000_000;
/// Half the jump of a quorum shard. No shard takes so many records between two backups.
const JUMP: u64 = 1 << 35;

/// From this many offsets without a record on, brokers take them for a jump.
const SHORTEST_HOLE: u64 = felix_admin::SHORTEST_JUMP / 2;

/// Whether a shard has jumped between these two offsets.
pub(crate) const fn is_jump(from: u64, to: u64) -> bool {
    to.saturating_sub(from) >= JUMP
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

/// The jump among offsets without a record. A reader gets no gap for the jump of a restore. But a backup and an upload need one,
/// because a broker of 0.4.0 fills all other offsets with control batches.
pub(crate) fn jump_in(hole: Range<u64>, is_compacted: bool) -> Option<Range<u64>> {
    // Compaction leaves holes of any length.
    let is_jump_from = |offset| !is_compacted && hole.end.saturating_sub(offset) >= SHORTEST_HOLE;
    let epoch = hole.end - hole.end % OFFSETS_PER_EPOCH;
    if is_jump_from(hole.start.max(epoch)) {
        return Some(hole);
    }
    // The first offsets of an epoch have had control batches. As a gap, they would look like damage.
    (hole.start < epoch).then_some(hole.start..epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: u64 = OFFSETS_PER_EPOCH;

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
