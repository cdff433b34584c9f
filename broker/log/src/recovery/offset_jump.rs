//! What recovery does about missing segments, and about a log whose end is lost.

use std::{io, ops::Range};

use felix_wire::Offset;

use super::scan::{LogFolder, Scan};
use crate::{disk::Disk, machine::Access, paths::ShardKey};

/// A log whose end is lost skips so many offsets. That is more than the journal or a segment can hold, and than a shard takes
/// between two notes.
pub const OFFSET_JUMP: u64 = 1 << 32;

/// Puts an empty segment in the place of a missing first one, so that its records count as damaged and not as removed. Gives
/// their offsets, if a later segment ends them.
pub(super) fn replace_first_segment(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
) -> io::Result<Option<Range<Offset>>> {
    let (Some(base), Some(&(next, next_info))) = (folder.missing_first(), folder.segments.first()) else {
        return Ok(None);
    };
    // Otherwise it would keep all later segments for another period of retention.
    disk.open_segment(shard, base, Access::Create)?
        .set_modified(next_info.modified)?;
    let info = disk.machine.info(&shard.segment(&disk.root, base))?;
    folder.segments.insert(0, (base, info));
    Ok(Some(base..next))
}

/// Lets the log go on behind all offsets that it can have acknowledged.
pub(super) fn jump_offsets(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
    scan: &mut Scan,
) -> io::Result<()> {
    let end = scan.end.offset;
    let after = end.0.checked_add(OFFSET_JUMP).map(Offset);
    let after =
        after.ok_or_else(|| io::Error::other("the shard has no offsets left; create its stream anew"))?;
    // This comes first, because the other segments hide that the end was lost.
    add_segment(disk, shard, folder, after)?;
    disk.sync_folder(shard)?;
    if scan.ends_in_damage() {
        add_segment(disk, shard, folder, end)?;
    }
    scan.lose_until(after);
    Ok(())
}

/// Makes an empty segment, unless there is one at `base`.
pub(super) fn add_segment(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
    base: Offset,
) -> io::Result<()> {
    if let Err(at) = folder.segments.binary_search_by_key(&base, |(base, _)| *base) {
        disk.open_segment(shard, base, Access::Create)?;
        let info = disk.machine.info(&shard.segment(&disk.root, base))?;
        folder.segments.insert(at, (base, info));
    }
    Ok(())
}
