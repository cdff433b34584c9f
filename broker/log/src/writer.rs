//! The append state of a log's last segment, which belongs to the holder of the write slot: where the next batch goes, and how
//! much space is reserved.

use std::{io, sync::Arc};

use felix_wire::{Batch, Offset};

use crate::{
    commit_order::CommitOrder,
    disk::{Disk, write_at_locations},
    frame::{FramedBatch, Location},
    machine::{Access, File, is_out_of_space},
    paths::ShardKey,
    segments::Segments,
    shard_log::SegmentCommit,
};

#[derive(Debug)]
pub(crate) struct Writer {
    shard: ShardKey,
    /// Where the next batch goes.
    location: Location,
    /// The log index of the last batch.
    index: u64,
    /// Space is reserved up to this position.
    reserved: u64,
    /// Whether a segment has to be begun before anything is written.
    needs_segment: bool,
    pub(crate) in_flight: CommitOrder<Arc<SegmentCommit>>,
}

impl Writer {
    pub(crate) fn new(shard: ShardKey, segments: &Segments) -> Self {
        let location = segments.end_location();
        Self {
            shard,
            location,
            index: segments.end().index,
            reserved: location.position,
            needs_segment: segments.last().is_none(),
            in_flight: CommitOrder::new(),
        }
    }

    pub(crate) const fn reserved(&self) -> u64 {
        self.reserved
    }

    pub(crate) const fn needs_segment(&self) -> bool {
        self.needs_segment
    }

    /// Assigns log indexes and locations to batches.
    pub(crate) fn frame(&mut self, batches: Vec<Batch>) -> Vec<FramedBatch> {
        let frame = |batch| {
            self.index += 1;
            let framed = FramedBatch {
                location: self.location,
                index: self.index,
                batch,
            };
            self.location = framed.after();
            framed
        };
        batches.into_iter().map(frame).collect()
    }

    /// Takes back the log indexes and locations from this batch on.
    pub(crate) const fn rewind(&mut self, first: &FramedBatch) {
        (self.location, self.index) = (first.location, first.index - 1);
    }

    /// Writes batches without a sync.
    pub(crate) fn write(&self, disk: &Disk, batches: &[FramedBatch]) -> io::Result<()> {
        write_at_locations(&*self.file(disk)?, batches)
    }

    /// Reserves `bytes` more, and returns whether the disk had the space.
    pub(crate) fn reserve(&mut self, disk: &Disk, bytes: u64) -> io::Result<bool> {
        match self.file(disk)?.reserve(self.reserved, bytes) {
            Err(error) if is_out_of_space(&error) => return Ok(false),
            reserved => reserved?,
        }
        self.reserved += bytes;
        Ok(true)
    }

    /// Closes the segment, all of which must be synced, and begins one at `base`. Returns whether the disk had space for that.
    pub(crate) fn begin_segment(&mut self, disk: &Disk, base: Offset) -> io::Result<bool> {
        if !self.needs_segment {
            self.file(disk)?.truncate(self.location.position)?;
            disk.close_last_segment(self.shard);
            self.needs_segment = true;
        }
        match disk.open_segment(self.shard, base, Access::Create) {
            Err(error) if is_out_of_space(&error) => return Ok(false),
            created => created?,
        };
        disk.sync_folder(self.shard)?;
        (self.location, self.reserved, self.needs_segment) = (Location::start_of(base), 0, false);
        Ok(true)
    }

    fn file(&self, disk: &Disk) -> io::Result<Arc<dyn File>> {
        disk.last_segment(self.shard, self.location.segment)
    }
}
