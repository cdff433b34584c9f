//! Offset epochs: how a log continues after its data was lost, or was rolled back to a volume snapshot.
//!
//! The end of the lost log is unknown, so the log continues at the next multiple of 10^15, far beyond any offset that it can have
//! reached. Every offset that a client or a named subscription has kept then lies before the new epoch, and is answered with a
//! gap.

use std::io;

use felix_wire::{Gap, GapReason, Lost, Offset};

/// The number of offsets in an epoch. They last for thirty years at a million records a second. The offsets of the first nine
/// epochs are exact in programs that read JSON numbers as floats.
pub(crate) const OFFSETS_PER_EPOCH: u64 = 1_000_000_000_000_000;

/// The number of offsets that a log skips if its end is lost, so that no offset is used twice. It is more than the journal or a
/// segment can hold, and more than a shard accepts between two saved hard states.
pub const OFFSET_JUMP: u64 = 1 << 32;

/// From this many offsets without a record on, they count as an offset jump. It is half of the shortest jump, because a reader may
/// stand among the first offsets of one.
pub const MIN_OFFSET_JUMP: u64 = OFFSET_JUMP / 2;

/// After a crash, a log that has acknowledged batches before their sync continues at a multiple of this. So its name tells the next
/// segment from one that follows damage.
pub(crate) const CRASH_JUMP_UNIT: u64 = 10_000_000_000;

/// Whether the offsets that a log without replicas lacks before `offset` were skipped after such a crash.
pub(crate) const fn is_end_of_crash_jump(offset: Offset) -> bool {
    offset.0.is_multiple_of(CRASH_JUMP_UNIT)
}

/// Whether these offsets are so many that they count as an offset jump if they have no record.
pub const fn is_offset_jump(from: Offset, to: Offset) -> bool {
    from.distance_to(to) >= MIN_OFFSET_JUMP
}

/// The first offset of the epoch that `offset` belongs to. It is 0 unless the log was lost before.
pub const fn start_of_offset_epoch(offset: Offset) -> Offset {
    Offset(offset.0 - offset.0 % OFFSETS_PER_EPOCH)
}

/// The number of losses before the epoch that `offset` belongs to.
pub const fn losses_before(offset: Offset) -> u32 {
    (offset.0 / OFFSETS_PER_EPOCH) as u32
}

/// The first offset of the epoch that follows this many losses. Fails if no offset is that high.
pub fn offset_after_losses(losses: u32) -> io::Result<Offset> {
    let start = OFFSETS_PER_EPOCH.checked_mul(losses.into()).map(Offset);
    start.ok_or_else(|| io::Error::other("the shard has no offsets left; create its stream anew"))
}

/// The gap for a reader at `from` whose next batch is at `first`, if a new epoch begins between the two.
pub(crate) fn lost_between(from: Offset, first: Offset) -> Option<Gap> {
    let start = start_of_offset_epoch(first);
    (from < start).then_some(Gap {
        from,
        to: Some(start),
        reason: GapReason::Damaged,
        lost: Lost::Unknown,
    })
}
