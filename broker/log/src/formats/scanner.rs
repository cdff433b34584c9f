//! Reads the intact batches of one segment in order, and skips everything else. Callers see from the offsets what is missing.

use std::{io, sync::Arc};

use bytes::{Buf, Bytes};
use felix_wire::{Batch, BatchHeader, Offset};
use memchr::memmem;

use crate::{
    base::machine::ReadAt,
    formats::{
        frame::{self, CHECKED_LEN, FRAME_LEN, FramedBatch, Location, SegmentKey},
        hints::Hint,
        paths::ShardKey,
        segment_header::{BLOCK, ZEROS, first_position, padding_after},
    },
};

/// Maximum number of bytes for one read call, unless a batch is larger. A batch keeps the whole buffer of its read in memory.
const PIECE: usize = 256 << 10;
/// A search for an offset reads this many bytes at a time, and of a larger batch only the header.
const SEEK_PIECE: usize = 32 << 10;
/// What every batch begins with.
const BATCH_MAGIC: &[u8] = b"FLXB";

#[derive(Clone, Debug)]
pub(crate) struct Scanner {
    file: Arc<dyn ReadAt>,
    shard: ShardKey,
    key: Option<SegmentKey>,
    location: Location,
    /// Nothing is read from this position on.
    end: u64,
    /// The read-ahead buffer: the bytes from `location` on.
    ahead: Bytes,
    piece: usize,
}

impl Scanner {
    pub(crate) fn with_key(
        file: Arc<dyn ReadAt>,
        shard: ShardKey,
        key: Option<SegmentKey>,
        mut from: Location,
        end: u64,
    ) -> Self {
        from.position = from.position.max(first_position(key));
        Self {
            file,
            shard,
            key,
            location: from,
            end,
            ahead: Bytes::new(),
            piece: PIECE,
        }
    }

    /// The key, if the segment is a direct one.
    pub(crate) const fn key(&self) -> Option<SegmentKey> {
        self.key
    }

    /// The next intact batch.
    pub(crate) fn next(&mut self) -> io::Result<Option<FramedBatch>> {
        while self.fill_frame()? {
            let location = self.location;
            let Some((index, length)) = frame::decode(location, self.key, &self.ahead)? else {
                self.search()?;
                continue;
            };
            let whole = FRAME_LEN + length;
            // Read a multiple of this batch's length. Adjacent batches often have the same length, and then no read ends inside a
            // batch, so nothing is read twice.
            if !self.fill(whole, (self.piece / whole).max(1) * whole + CHECKED_LEN)? {
                break;
            }
            let batch = Batch::check(self.ahead.slice(FRAME_LEN..whole));
            if batch.is_err() && self.key.is_some() {
                // A repair may have placed a batch within this one. Only the key makes it safe to search among records.
                self.search()?;
                continue;
            }
            self.advance(whole);
            if let Some(batch) = batch.ok().filter(|batch| ShardKey::of(batch) == self.shard) {
                return Ok(Some(FramedBatch {
                    location,
                    index,
                    batch,
                }));
            }
        }
        Ok(None)
    }

    /// Reads no further ahead than `bytes` from now on, unless a batch is larger.
    pub(crate) fn read_ahead_at_most(&mut self, bytes: usize) {
        self.piece = bytes.min(PIECE);
    }

    /// The length and the header of the next batch, if a valid frame comes next.
    pub(crate) fn peek_header(&mut self) -> io::Result<Option<(usize, BatchHeader)>> {
        let Some((_, length)) = self.peek_frame()? else {
            return Ok(None);
        };
        Ok(frame::peek_batch(&self.ahead).map(|(header, _)| (length, header)))
    }

    /// Moves from frame to frame up to the batch that holds `offset`, without checking the records in between. `pass` gets a hint
    /// for each frame. Returns false if it meets anything but consecutive batches.
    pub(crate) fn seek(&mut self, offset: Offset, mut pass: impl FnMut(Hint)) -> io::Result<bool> {
        let mut expected = None;
        while let Some((index, length)) = self.peek_frame()?
            && let Some((_, offsets)) = frame::peek_batch(&self.ahead)
            && offsets.start <= offset
            && expected.is_none_or(|expected| expected == offsets.start)
        {
            pass(Hint {
                offset: offsets.start,
                location: self.location,
                index,
            });
            if offset < offsets.end {
                return Ok(true);
            }
            expected = Some(offsets.end);
            self.advance(FRAME_LEN + length);
            if length < SEEK_PIECE {
                self.fill(CHECKED_LEN, SEEK_PIECE)?;
            }
        }
        Ok(false)
    }

    /// Whether no more than padding may be left.
    pub(crate) const fn is_in_last_block(&self) -> bool {
        self.end.saturating_sub(self.location.position) < BLOCK as u64
    }

    /// Returns to the beginning of the segment.
    pub(crate) fn rewind(&mut self) {
        self.location.position = first_position(self.key);
        self.ahead.clear();
    }

    /// The log index and the length of the next batch, if a valid frame comes next.
    fn peek_frame(&mut self) -> io::Result<Option<(u64, usize)>> {
        if !self.fill_frame()? {
            return Ok(None);
        }
        frame::decode(self.location, self.key, &self.ahead)
    }

    /// Skips padding, and returns whether the buffer has enough bytes to check a frame.
    fn fill_frame(&mut self) -> io::Result<bool> {
        if !self.fill(CHECKED_LEN, CHECKED_LEN)? {
            return Ok(false);
        }
        let padding = padding_after(self.location.position);
        if self.ahead[0] == 0
            && self.fill(padding + CHECKED_LEN, padding + CHECKED_LEN)?
            && self.ahead[..padding] == ZEROS[..padding]
        {
            self.advance(padding);
        }
        // The second read may have found the file shorter.
        Ok(self.ahead.len() >= CHECKED_LEN)
    }

    /// Moves to the next position at which a frame might begin.
    fn search(&mut self) -> io::Result<()> {
        self.advance(1);
        while self.fill(CHECKED_LEN, PIECE)? {
            if let Some(distance) = memmem::find(&self.ahead[FRAME_LEN..], BATCH_MAGIC) {
                self.advance(distance);
                break;
            }
            self.advance(self.ahead.len() - FRAME_LEN - BATCH_MAGIC.len());
        }
        Ok(())
    }

    /// Returns whether `needed` bytes are in the buffer. If a read is necessary for that, it fills the buffer to `wanted` bytes.
    fn fill(&mut self, needed: usize, wanted: usize) -> io::Result<bool> {
        let position = self.location.position;
        let kept = self.ahead.len();
        let left = self.end.saturating_sub(position);
        if kept < needed && left >= needed as u64 {
            let wanted = left.min(wanted as u64) as usize;
            // A small rest is read again, which saves a copy of the whole buffer.
            self.ahead = if kept <= wanted / 8 {
                self.file.read_at(position, wanted)?
            } else {
                let missing = self.file.read_at(position + kept as u64, wanted - kept)?;
                [&self.ahead[..], &missing[..]].concat().into()
            };
        }
        Ok(self.ahead.len() >= needed)
    }

    fn advance(&mut self, bytes: usize) {
        self.ahead.advance(bytes.min(self.ahead.len()));
        self.location = self.location.plus(bytes);
    }
}
