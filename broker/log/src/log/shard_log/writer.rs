//! The append state of a log's last segment, which belongs to the holder of the write slot: where the next batch goes, and how
//! much space is reserved.

use std::{
    io::{self, IoSlice},
    mem,
    sync::Arc,
};

use felix_wire::{Batch, Offset};

use crate::{
    base::machine::{Access, File, is_out_of_space},
    files::disk::{Disk, write_at_locations},
    formats::{
        frame::{FRAME_LEN, FramedBatch, Location, SegmentKey},
        paths::ShardKey,
        segment_format::FormatMarker,
        segment_header::{ZEROS, first_position, padding_after},
    },
    log::{commit_order::CommitOrder, segments::Segments, shard_log::SegmentCommit},
};

#[derive(Debug)]
pub(crate) struct Writer {
    shard: ShardKey,
    /// The key, if the segment is a direct one.
    key: Option<SegmentKey>,
    /// Whether the segment's format marker is durable. Until then no space is reserved, so no batch is accepted.
    is_marked: bool,
    /// Where the next new batch goes.
    location: Location,
    /// The locations of the batches that were put back. They keep them, because the segment or the journal may already have their
    /// frames. With other padding, such a frame could overwrite or repeat a batch.
    retried: Vec<Location>,
    /// The log index of the last batch.
    index: u64,
    /// Space is reserved up to this position.
    reserved: u64,
    /// Whether a segment has to be begun before anything is written.
    needs_segment: bool,
    /// The bytes that small and medium commits have added to the segment since the log was opened, and those of large commits.
    small_bytes: u64,
    large_bytes: u64,
    pub(crate) in_flight: CommitOrder<Arc<SegmentCommit>>,
}

impl Writer {
    /// `key` and `is_marked` describe the last segment.
    pub(crate) fn new(
        shard: ShardKey,
        segments: &Segments,
        key: Option<SegmentKey>,
        is_marked: bool,
    ) -> Self {
        let mut location = segments.end_location();
        location.position = location.position.max(first_position(key));
        Self {
            shard,
            key,
            is_marked,
            location,
            retried: Vec::new(),
            index: segments.end().index,
            reserved: location.position,
            needs_segment: segments.last().is_none(),
            small_bytes: 0,
            large_bytes: 0,
            in_flight: CommitOrder::new(),
        }
    }

    pub(crate) const fn key(&self) -> Option<SegmentKey> {
        self.key
    }

    /// The bytes of the segment that are used or reserved, without its header.
    pub(crate) const fn reserved(&self) -> u64 {
        self.reserved - first_position(self.key)
    }

    pub(crate) const fn needs_segment(&self) -> bool {
        self.needs_segment
    }

    /// Whether large commits have written most of the segment. Quiet logs and small commits would gain nothing from a direct one.
    pub(crate) fn wants_direct_segment(&self, disk: &Disk) -> bool {
        self.large_bytes > self.small_bytes.max(disk.sizes.smallest_segment / 2)
    }

    /// Assigns log indexes and locations to the batches of a commit. Those that were put back must come first.
    pub(crate) fn frame(&mut self, batches: Vec<Batch>, is_large: bool) -> Vec<FramedBatch> {
        let start = self.location.position;
        let mut retried = mem::take(&mut self.retried).into_iter();
        let frame = |batch| {
            self.index += 1;
            let framed = FramedBatch {
                location: retried.next().unwrap_or(self.location),
                index: self.index,
                batch,
            };
            self.location = self.location.max(framed.after());
            framed
        };
        let framed = batches.into_iter().map(frame).collect();
        let bytes = if is_large {
            &mut self.large_bytes
        } else {
            &mut self.small_bytes
        };
        *bytes += self.location.position - start;
        framed
    }

    /// Takes back the log indexes of the batches of all commits in flight.
    pub(crate) fn put_back(&mut self, taken: &[FramedBatch]) {
        self.index -= taken.len() as u64;
        self.retried = taken.iter().map(|framed| framed.location).collect();
    }

    /// The bytes of padding that a direct commit of these batches needs; `None` if it cannot be a direct one.
    pub(crate) fn padding_for(&self, batches: &[Batch]) -> Option<u64> {
        let bytes: usize = batches.iter().map(|batch| FRAME_LEN + batch.len()).sum();
        let padding = padding_after(self.location.position) + padding_after(bytes as u64);
        (self.key.is_some() && self.retried.is_empty()).then_some(padding as u64)
    }

    /// Writes zeros up to the next block boundary, where a direct commit can begin.
    pub(crate) fn pad(&mut self, disk: &Disk) -> io::Result<()> {
        let zeros = &ZEROS[..padding_after(self.location.position)];
        if !zeros.is_empty() {
            self.file(disk)?
                .write_at(self.location.position, &mut [IoSlice::new(zeros)])?;
        }
        self.skip_padding();
        Ok(())
    }

    /// Leaves the rest of the current block to the direct commit that ends in it.
    pub(crate) const fn skip_padding(&mut self) {
        self.location = self.location.plus(padding_after(self.location.position));
    }

    /// Writes batches without a sync.
    pub(crate) fn write(&self, disk: &Disk, batches: &[FramedBatch]) -> io::Result<()> {
        write_at_locations(&*self.file(disk)?, self.key, batches)
    }

    /// Reserves `bytes` more, and returns whether the disk had the space.
    pub(crate) fn reserve(&mut self, disk: &Disk, bytes: u64) -> io::Result<bool> {
        if !self.is_marked {
            let marker = FormatMarker {
                base: self.location.segment,
                key: self.key,
            };
            self.is_marked = self.mark(disk, marker, true)?;
            if !self.is_marked {
                return Ok(false);
            }
        }
        match self.file(disk)?.reserve(self.reserved, bytes) {
            Err(error) if is_out_of_space(&error) => return Ok(false),
            reserved => reserved?,
        }
        self.reserved += bytes;
        Ok(true)
    }

    /// Truncates the file after its last batch, which ends at `end`. That removes reserved space and old contents. All batches
    /// must be confirmed.
    pub(crate) fn trim(&mut self, disk: &Disk, end: u64) -> io::Result<()> {
        if self.needs_segment {
            return Ok(());
        }
        let end = end.max(first_position(self.key));
        self.location.position = end;
        self.reserved = end;
        if self.key.is_none() {
            return self.file(disk)?.truncate(end);
        }
        let file = disk.open_segment(self.shard, self.location.segment, Access::Write)?;
        file.truncate(end)?;
        // After a restart, the length of a closed segment says where it ends. So a crash must not bring back old contents.
        file.sync()
    }

    /// Closes the segment, which must be trimmed, and begins one at `base`. Returns whether the disk had space for that. A direct
    /// segment is made from `spare`, if that is given.
    pub(crate) fn begin_segment(
        &mut self,
        disk: &Disk,
        base: Offset,
        is_direct: bool,
        spare: Option<Offset>,
    ) -> io::Result<bool> {
        disk.close_last_segment(self.shard);
        let is_name_used = mem::replace(&mut self.needs_segment, true) || base == self.location.segment;
        let key = if is_direct {
            disk.create_direct_segment(self.shard, base, spare)?
        } else {
            None
        };
        if key.is_none() {
            let file = match disk.open_segment(self.shard, base, Access::Create) {
                Err(error) if is_out_of_space(&error) => return Ok(false),
                created => created?,
            };
            if is_direct {
                // An earlier attempt may have left a direct segment of this name. A crash must not bring back its header.
                file.sync()?;
            }
        }
        self.is_marked = self.mark(disk, FormatMarker { base, key }, is_name_used)?;
        let position = first_position(key);
        self.key = key;
        self.location = Location {
            segment: base,
            position,
        };
        self.reserved = position;
        self.needs_segment = false;
        self.small_bytes = 0;
        self.large_bytes = 0;
        Ok(true)
    }

    /// Creates a format marker and syncs the folder. Returns whether the disk had space for the marker. The folder of a long log
    /// takes time to list, so that is done only if the segment may have a marker already.
    fn mark(&self, disk: &Disk, marker: FormatMarker, may_have_one: bool) -> io::Result<bool> {
        let found = if may_have_one {
            disk.formats(self.shard).markers(|base| base == marker.base)?
        } else {
            Vec::new()
        };
        let is_marked = match disk.mark_format(self.shard, marker, &found) {
            Err(error) if is_out_of_space(&error) => false,
            marked => marked.map(|()| true)?,
        };
        disk.sync_folder(self.shard).map(|()| is_marked)
    }

    fn file(&self, disk: &Disk) -> io::Result<Arc<dyn File>> {
        disk.last_segment(self.shard, self.location.segment)
    }
}
