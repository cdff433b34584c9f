//! The part of recovery that handles missing segments, and makes the offsets jump if the end of a log is lost.

use std::{io, ops::Range};

use felix_wire::Offset;

use super::{folder::LogFolder, scan::Scan};
use crate::{
    base::machine::Access,
    files::disk::Disk,
    formats::{offset_epoch::OFFSET_JUMP, paths::ShardKey},
};

/// Replaces a missing first segment with an empty one, so that its records count as damaged and not as removed by retention.
/// Returns their offsets, if a later segment shows where they end.
pub(super) fn replace_first_segment(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
) -> io::Result<Option<Range<Offset>>> {
    let (Some(base), Some(&(next, next_info))) = (folder.missing_first(), folder.segments.first()) else {
        return Ok(None);
    };
    // Give it the next segment's time. As a new file it would hold back all later segments for another retention period.
    disk.open_segment(shard, base, Access::Create)?
        .set_modified(next_info.modified)?;
    let info = disk.machine.info(&shard.segment(&disk.root, base))?;
    folder.segments.insert(0, (base, info));
    folder.files.insert(base, 0);
    Ok(Some(base..next))
}

/// Makes the log continue beyond all offsets that it can have acknowledged, at a multiple of `unit`.
pub(super) fn jump_offsets(
    disk: &Disk,
    shard: ShardKey,
    folder: &mut LogFolder<'_>,
    scan: &mut Scan,
    unit: u64,
) -> io::Result<()> {
    let end = scan.end.offset;
    let after = end.0.checked_add(OFFSET_JUMP);
    let after = after
        .and_then(|least| least.checked_next_multiple_of(unit))
        .map(Offset);
    let after =
        after.ok_or_else(|| io::Error::other("the shard has no offsets left; create its stream anew"))?;
    // Create this segment first. After a crash, the other new segments alone would hide that the end was lost.
    add_segment(disk, shard, folder, after)?;
    disk.sync_folder(shard)?;
    if scan.ends_in_damage() {
        add_segment(disk, shard, folder, end)?;
    }
    scan.lose_until(after);
    Ok(())
}

/// Creates an empty segment, unless there is one at `base`.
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
        folder.files.insert(base, 0);
    }
    Ok(())
}
