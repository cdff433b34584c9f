//! Reads the synced and the released batches of a log, by offset, log index or time. Every function here blocks, unless it says otherwise.

mod by_index;
mod conversion;

use std::{io, sync::Arc};

use felix_wire::{Batch, Gap, GapReason, Lost, Nanos, Offset};

use crate::{
    formats::{
        frame::Location,
        hints::Hint,
        offset_epoch::{is_end_of_crash_jump, is_offset_jump, lost_between, start_of_offset_epoch},
    },
    log::{
        segments::{SegmentRange, Segments},
        shard_log::ShardLog,
    },
};
pub use conversion::{Conversion, Unpacks};

/// Maximum number of bytes that a search by time reads at once.
const SEARCHED_AT_ONCE: usize = 256 << 10;
/// A read leaves a hint in its trail after each of this many parts.
const TRAIL_PARTS: usize = 8;
/// A read takes at least this many pieces, so that little is wasted if the batch in the last one does not fit.
const MIN_PIECES: usize = 4;

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Consecutive batches, of which the first holds the requested offset. The list is empty at the end of the log.
    Batches(Vec<Batch>),
    /// Records that were removed or are damaged.
    Gap(Gap),
}

/// Reads one log. It holds neither a file nor a buffer between two calls, so any number of readers may wait.
#[derive(Clone, Debug)]
pub struct Reader {
    log: Arc<ShardLog>,
    /// The offset and location at which the last read ended.
    known: Option<(Offset, Location)>,
    /// The log index and the offset of the batch that follows the last read by index.
    next_index: Option<(u64, Offset)>,
    conversion: Conversion,
}

impl Reader {
    /// Creates a reader. The log must have been opened.
    pub const fn new(log: Arc<ShardLog>) -> Self {
        Self {
            log,
            known: None,
            next_index: None,
            conversion: Conversion {
                bytes_per_record: 0,
                max_first_batch: None,
                unpacks: Unpacks::Nothing,
            },
        }
    }

    /// Applies to the reads from now on.
    pub const fn set_conversion(&mut self, conversion: Conversion) {
        self.conversion = conversion;
    }

    /// Whether the last read has ended at `offset`.
    pub fn is_at(&self, offset: Offset) -> bool {
        self.known.is_some_and(|(end, _)| end == offset)
    }

    /// Reads from the offset `from` on: at most `bytes`, but at least one batch.
    pub fn read(&mut self, from: Offset, bytes: usize) -> io::Result<Read> {
        if let Some(batches) = self.read_released(from, bytes) {
            return Ok(Read::Batches(batches));
        }
        let mut missing_to = from;
        let known = self.known_before(from);
        if let Some(span) = self.log.segments(|segments| segments.find(from, known)) {
            match self.read_span(span, from, bytes)? {
                Ok(batches) => return Ok(Read::Batches(batches)),
                Err(next_good) => missing_to = next_good,
            }
        }
        // Look up the first offset after the read, because retention may have removed the segment meanwhile.
        let first = self.log.segments(Segments::first_offset);
        if let Some(gap) = lost_between(from, first.max(missing_to)) {
            return Ok(Read::Gap(gap));
        }
        let (to, reason) = if from < first {
            (first, GapReason::NotKept)
        } else if from < missing_to {
            self.log.record_damage(from..missing_to);
            (missing_to, GapReason::Damaged)
        } else {
            return Ok(Read::Batches(Vec::new()));
        };
        // Most offsets of an offset jump never had a record, so the number of lost records is unknown.
        let has_jumped =
            reason == GapReason::Damaged && is_offset_jump(from, to) && !self.log.is_replicated();
        Ok(Read::Gap(Gap {
            from,
            to: Some(to),
            reason,
            lost: if has_jumped {
                Lost::Unknown
            } else {
                Lost::AtMost(from.distance_to(to))
            },
        }))
    }

    /// Like [`Self::read`], if the batch at `from` was acknowledged and is not yet synced.
    fn read_released(&self, from: Offset, bytes: usize) -> Option<Vec<Batch>> {
        let mut sum = 0;
        self.log.read_released(from, |batch| {
            let limit = if sum == 0 {
                self.conversion.max_first_batch.unwrap_or(usize::MAX)
            } else {
                bytes
            };
            sum += self.conversion.bytes_of(batch.len(), &batch.header());
            sum <= limit
        })
    }

    /// The nearest location before `from` that this reader or a recent one has found.
    fn known_before(&self, from: Offset) -> Option<(Offset, Location)> {
        if self.is_at(from) {
            return self.known;
        }
        let layout = self.log.segments(|segments| segments.layout);
        let hint = self.log.disk.trails.nearest(layout, from);
        let own = self.known.filter(|(offset, _)| *offset <= from);
        own.max(hint.map(|hint| (hint.offset, hint.location)))
    }

    /// Returns the batches from `from` on. If no intact batch is there, `Err` has the next offset that may have one.
    fn read_span(
        &mut self,
        span: SegmentRange,
        from: Offset,
        bytes: usize,
    ) -> io::Result<Result<Vec<Batch>, Offset>> {
        let Some(mut scanner) = self.log.scanner_at(span, from)? else {
            return Ok(Err(span.end_offset));
        };
        let conversion = self.conversion;
        let mut piece = bytes / MIN_PIECES;
        if let Some((length, header)) = scanner.peek_header()? {
            let counted = conversion.bytes_of(length, &header);
            if conversion.max_first_batch.is_some_and(|max| counted > max) {
                return Ok(Ok(Vec::new()));
            }
            piece = conversion.stored_part(piece, length, &header);
        }
        scanner.read_ahead_at_most(piece);
        let mut batches = Vec::new();
        let mut next = from;
        let mut left = bytes;
        let mut trail = Vec::new();
        let mut next_hint_at = 0;
        let mut end_hint = None;
        while next < span.end_offset
            && let Some(framed) = scanner.next()?
        {
            let base = framed.batch.base_offset();
            let end = framed.batch.next_offset();
            if base > next {
                if !batches.is_empty() {
                    break;
                }
                self.known = Some((base, framed.location));
                return Ok(Err(base.min(span.end_offset)));
            }
            if end <= next {
                continue;
            }
            next = end;
            self.known = Some((end, framed.after()));
            if framed.location.position >= next_hint_at {
                trail.push(Hint::of(&framed));
                next_hint_at = framed.location.position + (bytes / TRAIL_PARTS) as u64;
            }
            end_hint = Some(Hint::after(&framed));
            left = left.saturating_sub(conversion.bytes_of(framed.batch.len(), &framed.batch.header()));
            batches.push(framed.batch);
            match scanner.peek_header()? {
                Some((length, header)) if conversion.bytes_of(length, &header) <= left => {
                    let piece = left.min(bytes / MIN_PIECES);
                    scanner.read_ahead_at_most(conversion.stored_part(piece, length, &header));
                }
                Some(_) | None => break,
            }
        }
        // Nobody continues a read of 0 bytes, which only looks at one batch.
        if bytes > 0 && !batches.is_empty() {
            self.log.add_hints(span.layout, trail.iter().copied());
            trail.extend(end_hint);
            self.log.disk.trails.add(span.layout, from, trail);
        }
        Ok(if batches.is_empty() {
            // A repair may have moved the batch.
            self.known = None;
            Err(span.end_offset)
        } else {
            Ok(batches)
        })
    }

    /// The bytes of the log from `next` on. `None` unless the last read has ended there. This does not block.
    pub fn bytes_from(&self, next: Offset) -> Option<u64> {
        let (_, at) = self.known.filter(|(end, _)| *end == next)?;
        self.log.segments(|segments| {
            let later = segments.starting_at(at.segment).map(|segment| segment.bytes);
            Some(later.sum::<u64>().saturating_sub(at.position))
        })
    }

    /// The append time of the first batch from `from` on that can be read.
    pub fn first_time_from(&mut self, mut from: Offset) -> io::Result<Option<Nanos>> {
        loop {
            match self.read(from, 0)? {
                Read::Batches(batches) => return Ok(batches.first().map(Batch::append_time)),
                Read::Gap(gap) => from = gap.to.unwrap_or(from),
            }
        }
    }

    /// The offset after the last batch that is known to be older than `time`. A reader that starts there gets a gap for all
    /// missing records that might be of that time or later.
    pub fn find_time(&mut self, time: Nanos) -> io::Result<Offset> {
        let bases = self.log.segments(Segments::indexed_offsets);
        let (end, last_time) = self.log.readable_end();
        let ends_in_damage = self
            .log
            .segments(|segments| segments.damaged().last().is_some_and(|last| last.end == end));
        let follows_crash = is_end_of_crash_jump(end) && end != start_of_offset_epoch(end);
        if Nanos(0) < last_time && last_time < time && !ends_in_damage && !follows_crash {
            return Ok(end);
        }
        let mut found = Offset::ZERO;
        let mut candidates = &bases[..];
        while let Some(&middle) = candidates.get(candidates.len() / 2) {
            if self.first_time_from(middle)?.is_some_and(|first| first < time) {
                found = middle;
                candidates = &candidates[candidates.len() / 2 + 1..];
            } else {
                candidates = &candidates[..candidates.len() / 2];
            }
        }
        let mut from = found;
        while from < end {
            match self.read(from, SEARCHED_AT_ONCE)? {
                Read::Gap(gap) => from = gap.to.unwrap_or(end),
                Read::Batches(batches) => {
                    for batch in batches {
                        if batch.append_time() >= time {
                            return Ok(found);
                        }
                        found = batch.next_offset();
                        from = batch.next_offset();
                    }
                }
            }
        }
        Ok(found)
    }
}
