//! The lives of a log whose only copy was lost. Nobody knows where the lost log ended, so the next one begins far behind any offset
//! that it can have reached. Every position that a client or a name has kept then lies before the log, and is answered with a gap.

use std::io;

use felix_wire::{Gap, GapReason, Lost, Offset};

use crate::{
    machine::{Access, if_found},
    paths::ShardKey,
    recovery::scan::LogFolder,
    state_file::{Loaded, StateFile},
    volume::Volume,
};

/// The offsets of one life. They last for thirty years at a million records a second, and those of the first nine lives are exact
/// in programs that read JSON numbers as floats.
const OFFSETS_PER_EPOCH: u64 = 1_000_000_000_000_000;

/// The first offset of the life that `offset` belongs to. It is 0 unless the log was lost before.
pub const fn start_of_offset_epoch(offset: Offset) -> Offset {
    Offset(offset.0 - offset.0 % OFFSETS_PER_EPOCH)
}

/// How many losses lie before the life that `offset` belongs to.
pub const fn losses_before(offset: Offset) -> u32 {
    (offset.0 / OFFSETS_PER_EPOCH) as u32
}

/// The gap for a reader at `from` whose next batch is at `first`, if a loss lies between the two.
pub(crate) fn lost_between(from: Offset, first: Offset) -> Option<Gap> {
    let start = start_of_offset_epoch(first);
    (from < start).then_some(Gap {
        from,
        to: Some(start),
        reason: GapReason::Damaged,
        lost: Lost::Unknown,
    })
}

impl Volume {
    /// How far a log that is not open is known to reach without reading it; `None` if its folder is missing. After a crash the log
    /// may be up to a segment longer. Blocks.
    pub fn known_end(&self, key: ShardKey) -> io::Result<Option<Offset>> {
        let disk = self.disk();
        let Some(folder) = if_found(LogFolder::list(&*disk.machine, &disk.root, key))? else {
            return Ok(None);
        };
        let last_segment = folder.segments.last().map_or(Offset::ZERO, |(base, _)| *base);
        Ok(Some(match StateFile::load(&*disk.machine, &disk.root, key)? {
            Loaded::Good(state) => state.end.offset.max(last_segment),
            Loaded::NeverWritten | Loaded::Missing | Loaded::Damaged => last_segment,
        }))
    }

    /// Lets a log that is not open go on behind so many lost lives, unless it has done so. Its records stay. Blocks.
    pub fn begin_offset_epoch(&self, key: ShardKey, losses: u32) -> io::Result<()> {
        let disk = self.disk();
        let start = OFFSETS_PER_EPOCH.checked_mul(losses.into()).map(Offset);
        let start =
            start.ok_or_else(|| io::Error::other("the shard has no offsets left; create its stream anew"))?;
        let folder = LogFolder::list(&*disk.machine, &disk.root, key)?;
        if folder.segments.last().is_none_or(|(base, _)| *base < start) {
            disk.open_segment(key, start, Access::Create)?;
        }
        disk.sync_folder(key)
    }
}
