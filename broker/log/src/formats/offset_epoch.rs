//! Offset epochs: how a log continues after its data was lost, or restored from a backup.
//!
//! The end of the lost log is unknown, so the log continues at the next multiple of 10^15, far beyond any offset that it can have
//! reached. Every offset that a client or a named subscription has kept then lies before the new epoch, and is answered with a
//! gap.

use std::io;

use felix_wire::{Gap, GapReason, Lost, Offset};

use crate::{
    base::machine::{Access, if_found},
    files::state_file::{Loaded, StateFile},
    formats::paths::ShardKey,
    log::recovery::scan::LogFolder,
    volume::Volume,
};

/// The number of offsets in an epoch. They last for thirty years at a million records a second. The offsets of the first nine
/// epochs are exact in programs that read JSON numbers as floats.
const OFFSETS_PER_EPOCH: u64 = 1_000_000_000_000_000;

/// The first offset of the epoch that `offset` belongs to. It is 0 unless the log was lost before.
pub const fn start_of_offset_epoch(offset: Offset) -> Offset {
    Offset(offset.0 - offset.0 % OFFSETS_PER_EPOCH)
}

/// The number of losses before the epoch that `offset` belongs to.
pub const fn losses_before(offset: Offset) -> u32 {
    (offset.0 / OFFSETS_PER_EPOCH) as u32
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

impl Volume {
    /// A lower bound for the end of a log that is not open, found without reading its segments; `None` if its folder is missing.
    /// After a crash the log may be up to a segment longer. Blocks.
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

    /// Makes a log that is not open continue in the epoch after `losses` losses, unless it is there already. Its records stay.
    /// Blocks.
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
