//! Judges a segment whose beginning is unreadable. A header is synced before its file is named, so a crash never tears it. If it
//! is lost all the same, the batches that are missing after it may have been synced too. This module only reads.

use std::{io, sync::Arc};

use felix_wire::Offset;

use crate::{
    base::machine::{ReadAt, is_resource_exhausted},
    formats::{
        frame::{Location, SegmentKey},
        paths::ShardKey,
        scanner::Scanner,
        segment_format::Format,
        segment_header::{HEADER_BYTES, read_copy},
    },
};

/// A segment that recovery scans.
pub(super) struct ScannedSegment {
    pub(super) file: Arc<dyn ReadAt>,
    pub(super) shard: ShardKey,
    pub(super) base: Offset,
    pub(super) length: u64,
    pub(super) format: Format,
}

impl ScannedSegment {
    pub(super) fn scanner(&self, from: Location) -> Scanner {
        let file = Arc::clone(&self.file);
        Scanner::with_key(file, self.shard, self.format.key(), from, self.length)
    }

    /// Whether this is a direct segment with a copy of its header that is wrong or cannot be read.
    pub(super) fn has_damaged_header(&self) -> io::Result<bool> {
        let Some(key) = self.format.key() else {
            return Ok(false);
        };
        match self
            .has_copy(0, key)
            .and_then(|has| Ok(has && self.has_copy(1, key)?))
        {
            Err(error) if is_resource_exhausted(&error) => Err(error),
            has_both => Ok(!has_both.unwrap_or(false)),
        }
    }

    fn has_copy(&self, number: usize, key: SegmentKey) -> io::Result<bool> {
        Ok(self.length >= HEADER_BYTES && read_copy(&*self.file, self.base, number)? == Some(key))
    }

    /// Called for the last segment of a log. Returns the end of its last intact batch, if damage to its beginning may hide how far it
    /// was synced. `trusts_batches` says whether their field `synced` raises the watermark.
    pub(super) fn doubtful_end(
        &self,
        mut watermark: Offset,
        trusts_batches: bool,
    ) -> io::Result<Option<Offset>> {
        // Damage that runs from the header into the batches covers the second copy.
        let has_second_copy = match self.format {
            Format::Known(None) => Ok(true),
            Format::Known(Some(key)) => self.has_copy(1, key),
            Format::Unknown => Ok(false),
        };
        if matches!(has_second_copy, Ok(true)) {
            return Ok(None);
        }
        let mut scanner = self.scanner(Location::start_of(self.base));
        let mut end = self.base;
        let mut last_hole_end = self.base;
        let mut positions = None;
        while let Some(framed) = scanner.next()? {
            if framed.batch.base_offset() > end {
                last_hole_end = framed.batch.base_offset();
            }
            if trusts_batches {
                watermark = watermark.max(framed.batch.stamp().synced);
            }
            end = end.max(framed.batch.next_offset());
            positions.get_or_insert(framed.location.position..0).end = framed.after().position;
        }
        // Without a marker, only a direct segment that an older release has moved here is recognised as format 1.
        let is_readable = positions.is_some_and(|positions| {
            self.format != Format::Unknown || positions == (HEADER_BYTES..self.length)
        });
        if is_readable && last_hole_end <= watermark {
            return Ok(None);
        }
        // A read error may pass, so it is no reason to give up offsets.
        has_second_copy.map(|_| Some(end))
    }
}
