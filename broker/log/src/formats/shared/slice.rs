//! A *slice* is what one shared file holds of one segment. Its *table* says where each of its batches lies.

use std::ops::Range;

use bytes::{Buf, BufMut};
use felix_wire::{Nanos, Offset};

use crate::formats::{
    frame::{FRAME_LEN, FramedBatch},
    journal::{entry::ENTRY_HEADER_LEN, header::SALT_LEN},
    paths::ShardKey,
};

/// The length of a row of a table.
pub(crate) const ROW_LEN: usize = 16;
/// The bytes of an entry before its frame.
const BEFORE_FRAME: u64 = (ENTRY_HEADER_LEN - FRAME_LEN) as u64;

/// A log, and the first offset of one of its segments.
pub(crate) type SegmentId = (ShardKey, Offset);

/// A row of a table: a frame with its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    /// Its position in the segment.
    pub(crate) position: u64,
    /// Its position in the shared file.
    pub(crate) at: u64,
    pub(crate) length: u64,
}

impl Row {
    fn decode(bytes: &[u8; ROW_LEN]) -> Self {
        let mut rest = &bytes[..];
        Self {
            position: rest.get_u64_le(),
            at: rest.get_u32_le().into(),
            length: rest.get_u32_le().into(),
        }
    }

    /// The position in the segment after it.
    pub(crate) const fn end(&self) -> u64 {
        self.position.saturating_add(self.length)
    }

    /// The bytes of its whole entry in the shared file.
    pub(crate) const fn entry(&self) -> Range<u64> {
        self.at.saturating_sub(BEFORE_FRAME)..self.at + self.length
    }

    /// Whether both belong to one *extent*: no more than a commit marker lies between them in the shared file.
    pub(crate) const fn follows(&self, before: &Self) -> bool {
        self.at > before.entry().end && self.at - before.entry().end <= BEFORE_FRAME + SALT_LEN as u64
    }
}

/// The rows of a table that reach into these positions of the segment.
pub(crate) fn rows(table: &[u8], positions: Range<u64>) -> impl Iterator<Item = Row> {
    let (all, _) = table.as_chunks();
    let first = all.partition_point(|row| Row::decode(row).end() <= positions.start);
    let rest = all[first..].iter().map(Row::decode);
    rest.take_while(move |row| row.position < positions.end)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Table {
    InMemory(Vec<u8>),
    InFooter(StoredTable),
}

/// Where a table lies in the footer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredTable {
    pub(crate) at: u64,
    pub(crate) length: u32,
    pub(crate) checksum: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slice {
    pub(crate) id: SegmentId,
    /// From its first frame to the end of its last batch, in the segment.
    pub(crate) positions: Range<u64>,
    pub(crate) offsets: Range<Offset>,
    /// The append time of its last batch.
    pub(crate) time: Nanos,
    pub(crate) extents: u32,
    pub(crate) table: Table,
    /// Its number in the footer, if that lists it.
    pub(crate) slot: Option<u32>,
    /// Whether it was settled or removed. Its bytes are yet to be erased.
    pub(crate) is_dead: bool,
}

impl Slice {
    pub(crate) const fn bytes(&self) -> u64 {
        self.positions.end - self.positions.start
    }

    fn push(&mut self, framed: &FramedBatch, entry_at: u64) {
        let Table::InMemory(table) = &mut self.table else {
            return;
        };
        let row = Row {
            position: framed.location.position,
            at: entry_at + BEFORE_FRAME,
            length: (FRAME_LEN + framed.batch.len()) as u64,
        };
        // No broker writes such an entry, and it would leave the table unsorted.
        if row.position < self.positions.end {
            return;
        }
        let continues = table
            .last_chunk()
            .is_some_and(|last| row.follows(&Row::decode(last)));
        table.put_u64_le(row.position);
        table.put_u32_le(row.at as u32);
        table.put_u32_le(row.length as u32);
        self.extents += u32::from(!continues);
        self.positions.end = row.end();
        self.offsets.end = framed.batch.next_offset();
        self.time = framed.batch.append_time();
    }
}

/// Adds a batch to the slices of a file, which are sorted by their id. Its entry begins at `entry_at`. Returns the id of its slice, if
/// that is new.
pub(crate) fn add(slices: &mut Vec<Slice>, framed: &FramedBatch, entry_at: u64) -> Option<SegmentId> {
    let id = (ShardKey::of(&framed.batch), framed.location.segment);
    let found = slices.binary_search_by_key(&id, |slice| slice.id);
    let at = found.unwrap_or_else(|at| {
        let slice = Slice {
            id,
            positions: framed.location.position..framed.location.position,
            offsets: framed.batch.base_offset()..framed.batch.base_offset(),
            time: Nanos(0),
            extents: 0,
            table: Table::InMemory(Vec::new()),
            slot: None,
            is_dead: false,
        };
        slices.insert(at, slice);
        at
    });
    slices[at].push(framed, entry_at);
    found.is_err().then_some(id)
}
