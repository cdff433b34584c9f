//! Creates, moves and removes [marker files](crate::formats::markers) and [format markers](crate::formats::segment_format).

use std::{io, path::Path, sync::Arc};

use felix_wire::Offset;

use super::Disk;
use crate::{
    base::machine::{Access, File, ReadAt, if_found, is_out_of_space},
    files::formats::Formats,
    formats::{
        frame::SegmentKey,
        markers::{first_offsets, late, of, of_first},
        paths::ShardKey,
        segment_format::FormatMarker,
    },
};

impl Disk {
    /// Creates the marker of a file, and returns whether it is new. It is durable once its folder is synced.
    pub(crate) fn create_marker(&self, path: &Path) -> io::Result<bool> {
        self.make_marker(&of(path))
    }

    /// Removes a file in the volume's folder. Its marker is removed first.
    pub(crate) fn remove_marked(&self, path: &Path) -> io::Result<()> {
        self.unmark(path)?;
        if_found(self.machine.remove(path)).map(drop)
    }

    /// Removes both kinds of marker of a file in the volume's folder.
    pub(crate) fn unmark(&self, path: &Path) -> io::Result<()> {
        if_found(self.machine.remove(&of(path)))?;
        if_found(self.machine.remove(&late(path)))?;
        self.machine.sync_folder(&self.root)
    }

    /// Turns the marker of a shared file into a late one.
    pub(crate) fn mark_late(&self, path: &Path) -> io::Result<()> {
        if_found(self.machine.rename(&of(path), &late(path)))?;
        self.machine.sync_folder(&self.root)
    }

    /// Creates the marker of a log's first segment. The folder must have been synced since the segment was created.
    pub(crate) fn mark_first(&self, shard: ShardKey, base: Offset) -> io::Result<()> {
        self.make_marker(&of_first(&self.root, shard, base))?;
        self.sync_folder(shard)
    }

    /// Moves the marker of the first segment to the next one. From then on, no start takes the segments before it.
    pub(crate) fn move_first_marker(&self, shard: ShardKey, from: Offset, to: Offset) -> io::Result<()> {
        let [old, new] = [from, to].map(|base| of_first(&self.root, shard, base));
        match if_found(self.machine.rename(&old, &new)) {
            Ok(Some(())) => {}
            Err(error) if !is_out_of_space(&error) => return Err(error),
            // The new marker can take the place of the old one in the folder.
            Ok(None) | Err(_) => {
                if !self.make_marker(&new)? && if_found(self.machine.info(&new))?.is_none() {
                    if_found(self.machine.remove(&old))?;
                    self.make_marker(&new)?;
                }
                if_found(self.machine.remove(&old))?;
            }
        }
        self.sync_folder(shard)
    }

    /// Removes the marker of a log's first segment.
    pub(crate) fn unmark_first(&self, shard: ShardKey) -> io::Result<()> {
        let names = self.machine.list(&shard.folder(&self.root))?;
        for base in first_offsets(&names) {
            if_found(self.machine.remove(&of_first(&self.root, shard, base)))?;
            self.sync_folder(shard)?;
        }
        Ok(())
    }

    /// A full disk must not keep a log from opening. So without space the marker is not created, and the next start tries again.
    pub(crate) fn make_marker(&self, marker: &Path) -> io::Result<bool> {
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

    pub(crate) fn formats(&self, shard: ShardKey) -> Formats<'_> {
        Formats {
            store: &self.store,
            shard,
        }
    }

    /// Makes `marker` the only one of its segment, which has the markers `found` so far. The caller syncs the folder.
    pub(crate) fn mark_format(
        &self,
        shard: ShardKey,
        marker: FormatMarker,
        found: &[FormatMarker],
    ) -> io::Result<()> {
        let formats = self.formats(shard);
        if found.is_empty() {
            self.machine.open(&formats.path(marker), Access::Create)?;
        }
        let mut stale = found.iter().filter(|stale| **stale != marker);
        stale.try_for_each(|stale| self.machine.rename(&formats.path(*stale), &formats.path(marker)))
    }

    pub(crate) fn unmark_formats(&self, shard: ShardKey, markers: &[FormatMarker]) -> io::Result<()> {
        let mut paths = markers.iter().map(|marker| self.formats(shard).path(*marker));
        paths.try_for_each(|path| if_found(self.machine.remove(&path)).map(drop))
    }

    /// The key with which lost batches are written to a segment again. A file that was missing or is empty gets format 1.
    pub(crate) fn key_for_rewrite(
        &self,
        shard: ShardKey,
        file: &Arc<dyn File>,
        base: Offset,
    ) -> io::Result<Option<SegmentKey>> {
        let formats = self.formats(shard);
        if self.machine.info(&shard.segment(&self.root, base))?.length > 0 {
            return Ok(formats.of(&(Arc::clone(file) as Arc<dyn ReadAt>), base)?.key());
        }
        let found = formats.markers(|found| found == base)?;
        if !found.is_empty() {
            self.mark_format(shard, FormatMarker { base, key: None }, &found)?;
            self.sync_folder(shard)?;
        }
        Ok(None)
    }
}
