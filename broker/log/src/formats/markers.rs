//! Marker files: empty files whose names prove that another file existed. Without them, a missing file would look like one that
//! was never created, or that retention has removed. A marker is created after its file and removed before it.

use std::{
    io,
    path::{Path, PathBuf},
};

use felix_wire::Offset;

use crate::{
    base::machine::{Access, if_found, is_out_of_space},
    files::disk::Disk,
    formats::paths::ShardKey,
};

/// The prefix of a marker `has-NAME`, which stands for the file `NAME`.
const HAS: &str = "has-";
/// The prefix of a marker `first-OFFSET`, which stands for the first segment of a log.
const FIRST: &str = "first-";

/// The path of a file's marker.
pub(crate) fn of(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default();
    path.with_file_name(format!("{HAS}{}", name.display()))
}

/// If `name` is that of a marker, the name of the file that it stands for.
pub(crate) fn marked_file(name: &str) -> Option<&str> {
    name.strip_prefix(HAS)
}

/// The first offset of a log, from the names in its folder.
pub(crate) fn first_offset(names: &[String]) -> Option<Offset> {
    first_offsets(names).max()
}

fn first_offsets(names: &[String]) -> impl Iterator<Item = Offset> {
    names
        .iter()
        .filter_map(|name| name.strip_prefix(FIRST)?.parse().ok().map(Offset))
}

impl Disk {
    /// Creates the marker of a file, and returns whether it is new. It is durable once its folder is synced.
    pub(crate) fn create_marker(&self, path: &Path) -> io::Result<bool> {
        self.make_marker(&of(path))
    }

    /// Removes a file in the volume's folder. Its marker is removed first.
    pub(crate) fn remove_marked(&self, path: &Path) -> io::Result<()> {
        if_found(self.machine.remove(&of(path)))?;
        self.machine.sync_folder(&self.root)?;
        if_found(self.machine.remove(path)).map(drop)
    }

    /// Creates the marker of a log's first segment. The folder must have been synced since the segment was created.
    pub(crate) fn mark_first(&self, shard: ShardKey, base: Offset) -> io::Result<()> {
        self.make_marker(&self.first_marker(shard, base))?;
        self.sync_folder(shard)
    }

    /// Moves the marker of the first segment to the next one. Call this before the first segment is removed.
    pub(crate) fn move_first_marker(&self, shard: ShardKey, from: Offset, to: Offset) -> io::Result<()> {
        let old = self.first_marker(shard, from);
        match if_found(self.machine.rename(&old, &self.first_marker(shard, to))) {
            Err(error) if is_out_of_space(&error) => if_found(self.machine.remove(&old))?,
            renamed => renamed?,
        };
        self.sync_folder(shard)
    }

    /// Removes the marker of a log's first segment.
    pub(crate) fn unmark_first(&self, shard: ShardKey) -> io::Result<()> {
        let names = self.machine.list(&shard.folder(&self.root))?;
        for base in first_offsets(&names) {
            if_found(self.machine.remove(&self.first_marker(shard, base)))?;
            self.sync_folder(shard)?;
        }
        Ok(())
    }

    fn first_marker(&self, shard: ShardKey, base: Offset) -> PathBuf {
        shard.folder(&self.root).join(format!("{FIRST}{}", base.0))
    }

    /// A full disk must not keep a log from opening. So without space the marker is not created, and the next start tries again.
    fn make_marker(&self, marker: &Path) -> io::Result<bool> {
        let make = || {
            let is_new = if_found(self.machine.info(marker))?.is_none();
            if is_new {
                self.machine.open(marker, Access::Create)?;
            }
            Ok(is_new)
        };
        make().or_else(|error| {
            if is_out_of_space(&error) {
                Ok(false)
            } else {
                Err(error)
            }
        })
    }
}
