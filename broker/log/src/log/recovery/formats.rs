//! The part of recovery that repairs the evidence of each segment's format: its marker, and the header of a direct segment.

use std::{collections::BTreeMap, io};

use felix_wire::Offset;

use super::folder::LogFolder;
use crate::{
    base::machine::{Access, is_out_of_space, is_resource_exhausted},
    files::disk::Disk,
    formats::{frame::Location, paths::ShardKey, segment_format::FormatMarker, segment_header},
};

/// Makes the format markers match the segments. A full disk must not keep a
/// log from opening, so markers that find no space are left for later.
///
/// Call this only after damage is recorded, because a marker turns a guess into the known format.
pub(super) fn update_markers(disk: &Disk, shard: ShardKey, folder: &LogFolder<'_>) -> io::Result<()> {
    let mut found: BTreeMap<Offset, Vec<FormatMarker>> = BTreeMap::new();
    for marker in &folder.format_markers {
        found.entry(marker.base).or_default().push(*marker);
    }
    // An older release may have replaced a segment under the same name, and left its marker. Either that is the last segment, or the
    // release has also added segments without markers.
    let has_marker = |base| found.get(base).is_some_and(|markers| markers.len() == 1);
    let are_all_marked = folder.files.keys().all(has_marker);
    let mut has_changed = false;
    for (from_end, &(base, _)) in folder.segments.iter().rev().enumerate() {
        let own = found.remove(&base).unwrap_or_default();
        let is_last = from_end == 0;
        if (are_all_marked && !is_last) || !folder.files.contains_key(&base) {
            continue;
        }
        let file = disk.read_segment(shard, base);
        let key = match file.and_then(|file| disk.formats(shard).of(&file, base)) {
            // Only the readers of a closed segment need it to be readable.
            Err(error) if !is_last && !is_resource_exhausted(&error) => continue,
            format => format?.key(),
        };
        let marker = FormatMarker { base, key };
        if own != [marker] {
            match disk.mark_format(shard, marker, &own) {
                Err(error) if is_out_of_space(&error) => {}
                marked => marked?,
            }
            has_changed = true;
        }
    }
    let orphans: Vec<_> = found.into_values().flatten().collect();
    disk.unmark_formats(shard, &orphans)?;
    if has_changed || !orphans.is_empty() {
        disk.sync_folder(shard)?;
    }
    Ok(())
}

/// Writes the damaged headers of these segments again, for releases that know no format markers.
///
/// Call this only after damage is recorded, because a damaged header is evidence too.
pub(super) fn rewrite_headers(
    disk: &Disk,
    shard: ShardKey,
    folder: &LogFolder<'_>,
    bases: &[Offset],
) -> io::Result<()> {
    for &(base, info) in folder.segments.iter().filter(|(base, _)| bases.contains(base)) {
        tracing::error!(%shard, offset = base.0, "the header of a segment is damaged");
        let file = disk.open_segment(shard, base, Access::Write)?;
        let from = Location::start_of(base);
        let mut scanner = disk.formats(shard).scanner(file.clone(), from, info.length)?;
        // A marker may be stale. Only a batch under its key proves that the file has a header.
        if let Some(key) = scanner.key()
            && scanner.next()?.is_some()
        {
            match segment_header::write(&*file, base, key).and_then(|()| file.sync()) {
                Err(error) if is_out_of_space(&error) => {}
                written => written?,
            }
            // The age of a closed segment comes from this time. An error is ignored: the segment is then only kept for longer.
            file.set_modified(info.modified).ok();
        }
    }
    Ok(())
}
