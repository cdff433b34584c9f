//! Scans the segments of a log to find its end and its damage. It only reads.
//!
//! The *watermark* is the highest offset below which the log is known to have been synced. The state file, the hard state, the
//! slices, the name of the last segment and each batch's field `synced` all give a lower bound for it. A missing batch below the watermark is
//! damage. The first missing batch at or above the watermark is a torn write, and ends the log. The exception is a last
//! segment that has lost its [beginning](super::beginning).

use std::{collections::VecDeque, io, ops::Range};

use felix_wire::Offset;

use super::{beginning::ScannedSegment, folder::LogFolder};
use crate::{
    base::machine::FileInfo,
    files::state_file::StateFile,
    formats::{
        end::End,
        frame::{FramedBatch, Location},
        offset_epoch::start_of_offset_epoch,
        scanner::Scanner,
        segment_header::first_position,
    },
};

/// What a scan has found so far.
pub(crate) struct Scan {
    pub(crate) end: End,
    /// The end of the last batch that is kept, or the beginning of the last segment.
    pub(crate) location: Location,
    pub(crate) damaged: Vec<Range<Offset>>,
    /// The direct segments whose header is damaged.
    pub(crate) damaged_headers: Vec<Offset>,
    /// Whether the last segment has lost its beginning, and with it perhaps batches beyond `end`.
    pub(crate) is_end_unknown: bool,
    /// Where the header of the last segment ends.
    first_position: u64,
    watermark: Offset,
    trusts_batches: bool,
    /// The end offsets and locations of the batches that are kept above the watermark.
    unsynced: VecDeque<(Offset, Location)>,
}

impl LogFolder<'_> {
    /// The beginning of the segment that holds `offset`, or else of the first one.
    pub(crate) fn start_for(&self, offset: Offset) -> (End, Location) {
        let holder = self.segments.iter().rfind(|(base, _)| *base <= offset);
        let base = holder
            .or_else(|| self.segments.first())
            .map_or_else(|| self.marked_first.unwrap_or_default(), |(base, _)| *base);
        let mut end = End::default();
        end.skip_to(base);
        (end, Location::start_of(base))
    }

    /// Where to scan for the batches that a state file does not cover. The log was synced at least up to `synced_to`.
    pub(crate) fn start_after(&self, state: &StateFile, synced_to: Offset) -> io::Result<(End, Location)> {
        let end = state.end;
        let mut location = state.location;
        let reaches = |(base, info): &&(Offset, FileInfo)| {
            *base == location.segment && info.length >= location.position
        };
        let Some(&(base, info)) = self.segments.iter().find(reaches) else {
            return Ok(self.start_for(end.offset));
        };
        let segment = self.open(base, info)?;
        let mut scanner = segment.scanner(location);
        if scanner.key().is_none() {
            return Ok((end, location));
        }
        let is_last = self.segments.last().is_some_and(|(last, _)| *last == base);
        let is_as_saved = scanner
            .next()?
            .map_or(is_last && synced_to <= end.offset, |next| {
                next.batch.base_offset() == end.offset
            });
        if is_as_saved {
            return Ok((end, location));
        }
        // A repair leaves out padding, so it may have moved batches across the saved location.
        let mut scanner = segment.scanner(Location::start_of(base));
        while let Some(framed) = scanner.next()? {
            if framed.batch.base_offset() >= end.offset {
                return Ok((end, location.min(framed.location)));
            }
            location = location.max(framed.after());
        }
        Ok((end, location))
    }

    /// Scans from the given point to the end of the log, which was synced at least up to `watermark`. `kept` is called for each
    /// batch that stays.
    pub(crate) fn scan(
        &self,
        end: End,
        location: Location,
        watermark: Offset,
        mut kept: impl FnMut(&FramedBatch) -> io::Result<()>,
    ) -> io::Result<Scan> {
        let watermark = self
            .segments
            .last()
            .map_or(watermark, |(base, _)| watermark.max(*base));
        let mut scan = Scan {
            end,
            location,
            damaged: Vec::new(),
            damaged_headers: Vec::new(),
            is_end_unknown: false,
            first_position: 0,
            watermark: watermark
                .max(self.shared_to)
                .max(self.replica_watermark.unwrap_or_default()),
            trusts_batches: self.replica_watermark.is_none(),
            unsynced: VecDeque::new(),
        };
        let mut segments = self
            .segments
            .iter()
            .filter(|(base, _)| *base >= location.segment)
            .peekable();
        while let Some(&(base, info)) = segments.next() {
            let limit = segments.peek().map_or(Offset(u64::MAX), |(next, _)| *next);
            scan.location = scan.location.max(Location::start_of(base));
            scan.lose_until(base);
            let segment = self.open(base, info)?;
            if segment.has_damaged_header()? {
                scan.damaged_headers.push(base);
            }
            if segments.peek().is_none()
                && let Some(end) = segment.doubtful_end(scan.watermark, scan.trusts_batches)?
            {
                // All intact batches stay, and the log ends in damage.
                scan.watermark = scan.watermark.max(Offset(end.0.saturating_add(1)));
                scan.is_end_unknown = true;
            }
            let mut scanner = segment.scanner(scan.location);
            scan.first_position = first_position(scanner.key());
            while let Some(framed) = scanner.next()?
                && framed.batch.next_offset() <= limit
                && scan.take(&framed, &scanner)?
            {
                kept(&framed)?;
            }
        }
        scan.lose_until(scan.watermark);
        Ok(scan)
    }

    fn open(&self, base: Offset, info: FileInfo) -> io::Result<ScannedSegment> {
        let shard = self.formats.shard;
        let file = self.formats.store.open((shard, base))?;
        Ok(ScannedSegment {
            format: self.formats.of(&file, base)?,
            file,
            shard,
            base,
            length: info.length,
        })
    }
}

impl Scan {
    /// The locations of the batches that are kept but were perhaps never synced.
    pub(crate) fn unsynced(&self) -> impl Iterator<Item = Location> {
        self.unsynced.iter().map(|(_, location)| *location)
    }

    /// The bytes after the end of the log, if the file of the last segment has this length.
    pub(crate) fn torn_bytes(&self, length: u64) -> u64 {
        length.saturating_sub(self.location.position.max(self.first_position))
    }

    /// Whether the last batches of the last segment are damaged.
    pub(crate) fn ends_in_damage(&self) -> bool {
        self.damaged
            .last()
            .is_some_and(|last| last.end == self.end.offset && last.end > self.location.segment)
    }

    /// Adds the next intact batch. Returns false if the log has ended before it.
    fn take(&mut self, framed: &FramedBatch, rest: &Scanner) -> io::Result<bool> {
        let base = framed.batch.base_offset();
        if base < self.end.offset {
            return Ok(false);
        }
        self.raise_watermark(framed);
        if base > self.end.offset {
            // Batches are missing before this one. A later batch may still prove that they were synced.
            let mut rest = rest.clone();
            while self.watermark < base {
                let Some(later) = rest.next()? else {
                    return Ok(false);
                };
                self.raise_watermark(&later);
            }
            self.lose_until(base);
        }
        self.end = End::after(&framed.batch, framed.index);
        self.location = framed.after();
        if self.end.offset > self.watermark {
            self.unsynced.push_back((self.end.offset, framed.location));
        }
        Ok(true)
    }

    fn raise_watermark(&mut self, framed: &FramedBatch) {
        if self.trusts_batches {
            self.watermark = self.watermark.max(framed.batch.stamp().synced);
        }
        while self
            .unsynced
            .pop_front_if(|(end, _)| *end <= self.watermark)
            .is_some()
        {}
    }

    pub(super) fn lose_until(&mut self, offset: Offset) {
        if offset > self.end.offset {
            // The offsets before a new offset epoch were skipped on purpose, and are no damage.
            if offset != start_of_offset_epoch(offset) {
                self.damaged.push(self.end.offset..offset);
            }
            self.end.skip_to(offset);
        }
    }
}
