//! Copies chosen records of a batch into a smaller batch with holes, so that a member or a filtered subscription gets only its own
//! records.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::{BufMut, BytesMut};

use crate::batch::Batch;
use crate::codec::{put_varint, varint_len};
use crate::header::{BatchHeader, HEADER_LEN};
use crate::ids::Offset;
use crate::limits::MAX_BATCH_BYTES;
use crate::plain::PlainBatch;
use crate::record::{Record, RecordCursor};

/// Cuts records out of one batch. It remembers where the last cut ended, so cuts of rising ranges read each record once. A range
/// that begins earlier is read from the start of the batch.
///
/// The records must be well formed, as [`IncomingBatch::check`](crate::IncomingBatch::check) ensures for all that a shard stores.
#[derive(Clone, Debug)]
pub struct Cutter {
    batch: PlainBatch,
    cursor: RecordCursor,
}

/// The result of a cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The chosen records, with their offsets and timestamps, and with the origin, stamp and range of offsets of the whole batch. If
    /// all records were chosen, it is that batch, and nothing was copied.
    pub batch: Batch,
    /// Every chosen record of the range below this offset is in the cut. It is the end of the range or of the batch, unless the limit
    /// in bytes ended the cut earlier.
    pub to: Offset,
}

/// A chosen record.
struct SelectedRecord {
    offset_delta: u32,
    /// Where it lies in the payload, with its offset delta if it has one.
    bytes: Range<usize>,
}

impl Cutter {
    /// A cutter at the start of `batch`.
    pub fn new(batch: PlainBatch) -> Self {
        let cursor = RecordCursor::new(&batch);
        Self { batch, cursor }
    }

    /// The whole batch.
    pub const fn batch(&self) -> &PlainBatch {
        &self.batch
    }

    /// Cuts all records of `range`; see [`matching`](Self::matching). For a whole batch that fits, no record is read.
    pub fn range(&mut self, range: Range<Offset>, max_bytes: usize) -> Option<Cut> {
        let to = self.batch.next_offset();
        if range.start <= self.batch.base_offset() && range.end >= to && self.batch.len() <= max_bytes {
            let batch = self.batch.clone().into_batch();
            return Some(Cut { batch, to });
        }
        self.matching(range, max_bytes, |_| true)
    }

    /// Cuts the records of `range` that `choose` accepts; `None` if there are none. The cut ends before the record that would make it
    /// longer than `max_bytes` or [`MAX_BATCH_BYTES`], but always has its first record.
    pub fn matching(
        &mut self,
        range: Range<Offset>,
        max_bytes: usize,
        mut choose: impl FnMut(&Record<'_>) -> bool,
    ) -> Option<Cut> {
        let header = self.batch.header();
        let base = self.batch.base_offset();
        if range.start < base.plus(self.cursor.next_delta().into()) {
            self.cursor = RecordCursor::new(&self.batch);
        }
        let max_bytes = max_bytes.min(MAX_BATCH_BYTES);
        let mut to = range.end.min(self.batch.next_offset());
        let mut pieces = Vec::new();
        let mut len = HEADER_LEN;
        let mut ahead = self.cursor.clone();
        while let Some(Ok(record)) = ahead.next(&self.batch) {
            let offset = record.offset(base);
            if offset >= to {
                break;
            }
            if offset >= range.start && choose(&record) {
                let piece = SelectedRecord {
                    offset_delta: record.offset_delta,
                    bytes: self.cursor.position()..ahead.position(),
                };
                let longer = len + piece.len_in_cut(header.dense);
                if longer > max_bytes && !pieces.is_empty() {
                    to = offset;
                    break;
                }
                len = longer;
                pieces.push(piece);
            }
            self.cursor = ahead.clone();
        }
        let batch = match pieces.len() {
            0 => return None,
            count if count == header.record_count as usize => self.batch.clone().into_batch(),
            _ => self.assemble(&header, &pieces, len),
        };
        Some(Cut { batch, to })
    }

    /// Copies the pieces into a batch of `len` bytes. Their timestamps stay relative to the header's first timestamp.
    fn assemble(&self, whole: &BatchHeader, pieces: &[SelectedRecord], len: usize) -> Batch {
        let payload = self.batch.payload();
        let mut bytes = BytesMut::with_capacity(len);
        bytes.put_bytes(0, HEADER_LEN);
        for piece in pieces {
            if whole.dense {
                put_varint(&mut bytes, piece.offset_delta.into());
            }
            bytes.put_slice(&payload[piece.bytes.clone()]);
        }
        let header = BatchHeader {
            dense: false,
            record_count: pieces.len() as u32,
            uncompressed_len: (len - HEADER_LEN) as u32,
            ..*whole
        };
        Batch::with_header(bytes, &header, &self.batch.stamp())
    }
}

impl SelectedRecord {
    /// A record of a dense batch grows by its offset delta.
    fn len_in_cut(&self, dense: bool) -> usize {
        let delta = if dense {
            varint_len(self.offset_delta.into())
        } else {
            0
        };
        delta + self.bytes.len()
    }
}
