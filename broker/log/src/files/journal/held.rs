//! Keeps a volume readable for release 0.7.0 until the upgrade is finalized. The next release can delete this module, and
//! [`FileName::is_held`](crate::formats::shared::name::FileName::is_held) for writing.
//!
//! That release replays each file named `journal-kept-*` at its start, and shared files have the entries of its journal. So a held file
//! only has that name, no padding and no footer. Without a footer all its slices are settled, and it is removed.

use std::io;

use crate::{
    files::disk::Disk,
    formats::{frame::FramedBatch, paths::ShardKey},
};

/// Release 0.7.0 drops the entries of a segment that has no file. A segment's name proves that all earlier batches are synced, so a
/// batch that begins a segment must be the first of its log in the commit.
pub(super) fn create_segments(disk: &Disk, batches: &[FramedBatch]) -> io::Result<()> {
    let mut first_batches = batches.iter().filter(|framed| framed.location.position == 0);
    first_batches
        .try_for_each(|framed| disk.create_segment(ShardKey::of(&framed.batch), framed.location.segment))
}
