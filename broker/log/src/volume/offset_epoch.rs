//! Finds the end of a log that is not open, and makes it continue in a later [offset epoch](crate::formats::offset_epoch).

use std::io;

use felix_wire::Offset;

use super::Volume;
use crate::{
    base::machine::{Access, if_found},
    files::state_file::{Loaded, StateFile},
    formats::{offset_epoch::offset_after_losses, paths::ShardKey},
    log::recovery::folder::LogFolder,
};

impl Volume {
    /// A lower bound for the end of a log that is not open, found without reading its segments; `None` if its folder is missing.
    /// After a crash the log may be up to a segment longer. Blocks.
    pub fn known_end(&self, key: ShardKey) -> io::Result<Option<Offset>> {
        let disk = self.started_disk()?;
        let Some(folder) = if_found(LogFolder::list(&disk.store, key))? else {
            return Ok(None);
        };
        let last_segment = folder.segments.last().map_or(Offset::ZERO, |(base, _)| *base);
        Ok(Some(match StateFile::load(&*disk.machine, &disk.root, key)? {
            Loaded::Good(state) => state.end.offset.max(last_segment),
            Loaded::NeverWritten | Loaded::Missing | Loaded::Damaged => last_segment,
        }))
    }

    /// Makes a log that is not open continue in the epoch after `losses` losses, unless it is there already. Its records stay.
    /// Blocks.
    pub fn begin_offset_epoch(&self, key: ShardKey, losses: u32) -> io::Result<()> {
        let disk = self.started_disk()?;
        let start = offset_after_losses(losses)?;
        let folder = LogFolder::list(&disk.store, key)?;
        if folder.segments.last().is_none_or(|(base, _)| *base < start) {
            disk.open_segment(key, start, Access::Create)?;
        }
        disk.sync_folder(key)
    }
}
