//! Reads a segment that has slices in shared files. They may be settled or removed at any time.

use std::{
    collections::BTreeMap,
    io, mem,
    ops::Range,
    sync::{Arc, Mutex},
};

use bytes::Bytes;

use super::{Piece, Store, read_rows};
use crate::{
    base::{
        lock,
        machine::{Access, File, ReadAt, if_found},
    },
    formats::shared::{
        name::FileName,
        slice::{Row, SegmentId, Table, rows},
    },
};

/// A read of at least this many bytes is taken for a part of a longer one.
const SEQUENTIAL: usize = 16 << 10;
/// Such a read prefetches this many times its length. The kernel cannot guess where the next extents are, and would read them one
/// after the other.
const PREFETCH_FACTOR: u64 = 8;

#[derive(Debug)]
pub(super) struct Segment {
    store: Arc<Store>,
    id: SegmentId,
    last_read: Mutex<LastRead>,
}

#[derive(Debug, Default)]
struct LastRead {
    /// The shared files that it has used, by their number.
    files: BTreeMap<u64, Opened>,
    prefetched_to: u64,
}

#[derive(Debug, Default)]
struct Opened {
    file: Option<Arc<dyn File>>,
    /// The table of the slice, if it had to be read from the footer.
    table: Option<Bytes>,
}

impl Segment {
    pub(super) fn new(store: Arc<Store>, id: SegmentId) -> Self {
        Self {
            store,
            id,
            last_read: Mutex::default(),
        }
    }

    /// The pieces that the slices have of `wanted`, in any order. `None` if a slice has died meanwhile, so that its bytes may have been
    /// erased. Also returns where the last slice ends.
    fn read_slices(&self, wanted: &Range<u64>, prefetch_to: u64) -> io::Result<Option<(Vec<Piece>, u64)>> {
        let mut found: Vec<(FileName, Option<Vec<Row>>)> = Vec::new();
        let mut end = 0;
        for (file, slice) in self.store.index().slices_of(self.id) {
            end = end.max(slice.positions.end);
            if slice.positions.start < prefetch_to && wanted.start < slice.positions.end {
                let in_memory = match &slice.table {
                    Table::InMemory(table) => Some(rows(table, wanted.start..prefetch_to).collect()),
                    Table::InFooter(_) => None,
                };
                found.push((file.name, in_memory));
            }
        }
        let mut last = lock(&self.last_read);
        let mut earlier = mem::take(&mut last.files);
        let mut pieces = Vec::new();
        for (name, in_memory) in found {
            let mut opened = earlier.remove(&name.number).unwrap_or_default();
            let own = match (in_memory, &mut opened.table) {
                (Some(own), _) => own,
                (None, Some(table)) => rows(table, wanted.start..prefetch_to).collect(),
                (None, none) => rows(
                    none.insert(self.store.table(name, self.id)?),
                    wanted.start..prefetch_to,
                )
                .collect(),
            };
            if opened.file.is_none() {
                opened.file = if_found(
                    self.store
                        .machine
                        .open(&name.path(&self.store.root), Access::Read),
                )?;
            }
            if let Some(file) = &opened.file {
                if prefetch_to > wanted.end {
                    prefetch(&**file, &own, last.prefetched_to);
                }
                pieces.extend(read_rows(&**file, &clip(&own, wanted))?);
            }
            if !self.store.index().is_live(name.number, self.id) {
                return Ok(None);
            }
            // A segment may be spread over thousands of files, and must not keep them all open.
            if last.files.len() < 2 {
                last.files.insert(name.number, opened);
            }
        }
        if prefetch_to > wanted.end {
            last.prefetched_to = prefetch_to;
        }
        Ok(Some((pieces, end)))
    }

    /// Appends the bytes of the segment's own file at these positions, as far as it has them.
    fn append_own(&self, out: &mut Vec<u8>, positions: Range<u64>) -> io::Result<()> {
        let path = self.id.0.segment(&self.store.root, self.id.1);
        if !positions.is_empty()
            && let Some(file) = if_found(self.store.machine.open(&path, Access::Read))?
        {
            out.extend_from_slice(
                &file.read_at(positions.start, (positions.end - positions.start) as usize)?,
            );
        }
        Ok(())
    }
}

impl ReadAt for Segment {
    /// Missing bytes before the end of the last slice are zeros, as in a sparse file.
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes> {
        let wanted = position..position.saturating_add(length as u64);
        let factor = if length >= SEQUENTIAL { PREFETCH_FACTOR } else { 1 };
        let prefetch_to = position.saturating_add(factor * length as u64);
        let (mut pieces, end) = loop {
            if let Some(read) = self.read_slices(&wanted, prefetch_to)? {
                break read;
            }
        };
        if let [(_, whole)] = &pieces[..]
            && whole.len() == length
        {
            return Ok(whole.clone());
        }
        // A commit that has failed and was repeated may be in two files.
        pieces.sort_by_key(|(start, _)| *start);
        let mut out = Vec::with_capacity(length);
        for (start, bytes) in pieces {
            let reached = position + out.len() as u64;
            if reached < start {
                self.append_own(&mut out, reached..start)?;
                out.resize((start - position) as usize, 0);
            }
            out.extend_from_slice(
                bytes
                    .get(reached.saturating_sub(start) as usize..)
                    .unwrap_or_default(),
            );
        }
        let reached = position + out.len() as u64;
        self.append_own(&mut out, reached..wanted.end)?;
        out.resize(
            out.len()
                .max(end.min(wanted.end).saturating_sub(position) as usize),
            0,
        );
        Ok(out.into())
    }
}

/// The parts of the rows that lie within `wanted`.
fn clip(rows: &[Row], wanted: &Range<u64>) -> Vec<Row> {
    let inside = rows
        .iter()
        .take_while(|row| row.position < wanted.end)
        .map(|row| {
            let position = row.position.max(wanted.start);
            Row {
                position,
                at: row.at + (position - row.position),
                length: row.end().min(wanted.end).saturating_sub(position),
            }
        });
    inside.collect()
}

/// Prefetches the extents that end after the position `from` of the segment.
fn prefetch(file: &dyn File, rows: &[Row], from: u64) {
    let new = &rows[rows.partition_point(|row| row.position < from)..];
    for extent in new.chunk_by(|before, row| row.follows(before)) {
        file.prefetch(extent[0].at, extent[extent.len() - 1].entry().end - extent[0].at);
    }
}
