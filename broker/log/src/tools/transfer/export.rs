//! The sending side of a move: reads a log in pieces for another volume. Every function that returns a piece blocks.

use std::{io, sync::Arc};

use felix_wire::Offset;

use super::{Content, Header};
use crate::{
    base::machine::if_found,
    formats::{
        frame::{FramedBatch, Location},
        scanner::Scanner,
    },
    log::{segments::Segments, shard_log::ShardLog},
};

/// A log that is being sent, and how far that has got.
#[derive(Debug)]
pub struct Export {
    log: Arc<ShardLog>,
    piece_bytes: u64,
    /// Where the next piece begins, unless retention removes that segment first.
    next: Location,
    /// The offset after the last intact batch that was read.
    next_offset: Offset,
    /// Whether a piece of the segment of `next` was returned. Even an empty segment needs one piece.
    has_begun: bool,
    is_complete: bool,
}

impl Export {
    /// Begins with the oldest segment. A piece may exceed `piece_bytes` by one batch.
    pub fn new(log: Arc<ShardLog>, piece_bytes: u64) -> Self {
        Self {
            log,
            piece_bytes,
            next: Location::default(),
            next_offset: Offset::ZERO,
            has_begun: false,
            is_complete: false,
        }
    }

    /// The bytes that are synced and not yet exported.
    pub fn bytes_left(&self) -> u64 {
        self.log.segments(|segments| {
            let given = |base| {
                if base == self.next.segment {
                    self.next.position
                } else {
                    0
                }
            };
            segments
                .starting_at(self.next.segment)
                .map(|segment| segment.bytes - given(segment.base))
                .sum()
        })
    }

    /// The next piece, or `None` if the files have no more for now. A [sealed](ShardLog::seal) log returns all its accepted
    /// batches, and then a last piece that completes the transfer.
    pub fn next_piece(&mut self) -> io::Result<Option<Vec<u8>>> {
        while !self.is_complete {
            if let Some(piece) = self.next_part()? {
                return Ok(Some(piece));
            }
            if !self.log.is_sealed() {
                break;
            }
            let (first, state) = self.log.final_state()?;
            // If the locations differ, the last batches were only just written or a segment was closed meanwhile, and more pieces
            // follow.
            if state.location == self.next && (self.has_begun || state.location == Location::default()) {
                self.is_complete = true;
                let header = Header {
                    first,
                    location: state.location,
                    content: Content::State,
                };
                return Ok(Some(header.before(&state.encode(self.log.key))));
            }
        }
        Ok(None)
    }

    fn next_part(&mut self) -> io::Result<Option<Vec<u8>>> {
        let (found, later) = self.log.segments(|segments| {
            let mut rest = segments.starting_at(self.next.segment);
            (rest.next(), rest.next())
        });
        let Some(segment) = found else {
            return self.log.check_open().map(|()| None);
        };
        let location = self.next.max(Location::start_of(segment.base));
        let end = segment.bytes;
        let bytes = self.read(location, end)?;
        // Check these after the read, so that a file that was removed meanwhile does not arrive as damage.
        let first = self.log.segments(Segments::first_offset);
        self.log.check_open()?;
        let after = location.plus(bytes.len());
        let content = if after.position == end
            && let Some(later) = later
        {
            self.next = Location::start_of(later.base);
            self.has_begun = false;
            Content::LastPart(segment.age.at(self.log.disk.machine.monotonic_time()))
        } else if after == self.next && self.has_begun {
            return Ok(None);
        } else {
            self.next = after;
            self.has_begun = true;
            Content::Part
        };
        Ok(Some(
            Header {
                first,
                location,
                content,
            }
            .before(&bytes),
        ))
    }

    /// Reads consecutive intact batches, or else the damaged bytes up to the next intact batch.
    fn read(&mut self, from: Location, end: u64) -> io::Result<Vec<u8>> {
        let disk = Arc::clone(&self.log.disk);
        let key = self.log.key;
        let file = if_found(disk.read_segment(key, from.segment))?;
        let scanner = file
            .clone()
            .map(|file| disk.formats(key).scanner(file, from, end))
            .transpose()?;
        let (mut bytes, end) = self.read_intact(scanner.clone(), from, end)?;
        if !bytes.is_empty() || from.position == end {
            return Ok(bytes);
        }
        let mut end = end.min(from.position + self.piece_bytes);
        if scanner.as_ref().is_some_and(|scanner| scanner.key().is_some()) {
            // The bytes of a direct segment are not copied as they are, because its frames are valid only under its key.
            (bytes, end) = self.read_intact(scanner, from, end)?;
            if !bytes.is_empty() {
                return Ok(bytes);
            }
        } else if let Some(file) = file {
            bytes = file
                .read_at(from.position, (end - from.position) as usize)?
                .into();
        }
        bytes.resize((end - from.position) as usize, 0);
        Ok(bytes)
    }

    /// Reads the batches from `from` on, with the padding before each, until one is missing. Also returns where the damage ends,
    /// which is `end` at most.
    fn read_intact(
        &mut self,
        scanner: Option<Scanner>,
        from: Location,
        end: u64,
    ) -> io::Result<(Vec<u8>, u64)> {
        let mut bytes = Vec::new();
        let Some(mut scanner) = scanner else {
            return Ok((bytes, end));
        };
        self.next_offset = self.next_offset.max(from.segment);
        while (bytes.len() as u64) < self.piece_bytes
            && let Some(framed) = scanner.next()?
        {
            if framed.location != from.plus(bytes.len()) && framed.batch.base_offset() != self.next_offset {
                return Ok((bytes, end.min(framed.location.position)));
            }
            bytes.resize((framed.location.position - from.position) as usize, 0);
            append(&mut bytes, &framed);
            self.next_offset = framed.batch.next_offset();
        }
        Ok((bytes, end))
    }
}

fn append(bytes: &mut Vec<u8>, framed: &FramedBatch) {
    bytes.extend_from_slice(&framed.frame(None));
    bytes.extend_from_slice(framed.batch.bytes());
}
