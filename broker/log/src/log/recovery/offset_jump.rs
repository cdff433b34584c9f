//! The part of recovery that handles missing segments, and makes the offsets jump if the end of a log is lost.

use std::{io, ops::Range, time::Duration};

use felix_wire::Offset;

use super::{folder::LogFolder, scan::Scan};
use crate::{
    base::machine::{Access, FileInfo},
    files::disk::Disk,
    formats::{
        offset_epoch::{OFFSET_JUMP, is_end_of_crash_jump, start_of_offset_epoch},
        paths::ShardKey,
    },
};

/// For this long, further starts report the jump of a crash again. A broker in a crash loop may die before its metrics are scraped.
const CRASH_IS_RECENT_FOR: Duration = Duration::from_hours(1);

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

/// Whether the offsets have lately jumped to `end` because of a crash, at this start or at an earlier one.
pub(super) fn ends_with_recent_crash(disk: &Disk, folder: &LogFolder<'_>, end: Offset) -> bool {
    let is_recent = |&(base, info): &(Offset, FileInfo)| {
        let age = disk.machine.wall_time().0.saturating_sub(info.modified.0);
        base == end && Duration::from_nanos(age) < CRASH_IS_RECENT_FOR
    };
    is_end_of_crash_jump(end)
        && end != start_of_offset_epoch(end)
        && folder.segments.last().is_some_and(is_recent)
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
