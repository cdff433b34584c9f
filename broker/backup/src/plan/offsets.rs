//! What backups know about offset jumps. A shard skips offsets after a restore or a lost volume, so that none is used twice.

use std::ops::Range;

/// A durable shard jumps to the next multiple of this.
const OFFSETS_PER_EPOCH: u64 = 1_000_000_000_000_000;
/// Half the jump of a quorum shard. No shard takes so many records between two backups.
const JUMP: u64 = 1 << 35;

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
