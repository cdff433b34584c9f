//! Marker files: empty files whose names prove that another file existed. Without them, a missing file would look like one that
//! was never created, or that retention has removed. A marker is created after its file and removed before it.

use std::path::{Path, PathBuf};

use felix_wire::Offset;

use crate::formats::paths::ShardKey;

/// The prefix of a marker `has-NAME`, which stands for the file `NAME`.
const HAS: &str = "has-";
/// The prefix of a *late marker* `had-NAME`. It stands for a shared file whose loss costs only the records in it.
const HAD: &str = "had-";
/// This marker says that a start has found older records of the journal lost, and that some replicas may not have looked for theirs yet.
pub(crate) const LOST_RECORDS: &str = "lost-records";
/// The prefix of a marker `first-OFFSET`, which stands for the first segment of a log.
const FIRST: &str = "first-";

/// The path of a file's marker.
pub(crate) fn of(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default();
    path.with_file_name(format!("{HAS}{}", name.display()))
}

/// The path of a shared file's late marker.
pub(crate) fn late(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default();
    path.with_file_name(format!("{HAD}{}", name.display()))
}

/// If `name` is that of a late marker, the name of the file that it stands for.
pub(crate) fn late_marked_file(name: &str) -> Option<&str> {
    name.strip_prefix(HAD)
}

/// The path of the marker for a log's first segment.
pub(crate) fn of_first(root: &Path, shard: ShardKey, base: Offset) -> PathBuf {
    shard.folder(root).join(format!("{FIRST}{}", base.0))
}

/// If `name` is that of a marker, the name of the file that it stands for.
pub(crate) fn marked_file(name: &str) -> Option<&str> {
    name.strip_prefix(HAS)
}

/// The first offset of a log, from the names in its folder.
pub(crate) fn first_offset(names: &[String]) -> Option<Offset> {
    first_offsets(names).max()
}

pub(crate) fn first_offsets(names: &[String]) -> impl Iterator<Item = Offset> {
    names
        .iter()
        .filter_map(|name| name.strip_prefix(FIRST)?.parse().ok().map(Offset))
}
