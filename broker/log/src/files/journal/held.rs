//! Keeps a volume readable for release 0.7.0 until the upgrade is finalized. The next release can delete this module, and
//! [`FileName::is_held`](crate::formats::shared::name::FileName::is_held) for writing.
//!
//! That release replays each file named `journal-kept-*` at its start, and shared files have the entries of its journal. So a held file
//! only has that name, no padding and no footer. Without a footer all its slices are settled, and it is removed.

use std::{io, sync::atomic::Ordering::Relaxed};

use crate::{
    files::disk::Disk,
    formats::{frame::FramedBatch, paths::ShardKey},
};

impl Disk {
    pub(crate) fn is_held(&self) -> bool {
        !self.journal.is_finalized.load(Relaxed)
    }

    /// Release 0.7.0 drops the entries of a segment that has no file. A segment's name proves that all earlier batches are synced, so only
    /// the first batch of a log in a commit may begin one.
    pub(crate) fn prepare_held_commit(&self, of_one_log: &[FramedBatch]) -> io::Result<()> {
        match of_one_log
            .first()
            .filter(|first| first.location.position == 0 && self.is_held())
        {
            Some(first) => self.create_segment(ShardKey::of(&first.batch), first.location.segment),
            None => Ok(()),
        }
    }
}
