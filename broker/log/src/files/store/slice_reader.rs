//! Reads the batches of one slice from their shared file.

use std::io;

use bytes::Bytes;

use crate::{base::machine::ReadAt, formats::shared::slice::Row};

/// Bytes of a segment, with their position in it.
pub(crate) type Piece = (u64, Bytes);

/// Reads each extent with one call. Returns a piece for each row, which is shorter if the file is.
pub(crate) fn read_rows(file: &dyn ReadAt, rows: &[Row]) -> io::Result<Vec<Piece>> {
    let mut pieces = Vec::with_capacity(rows.len());
    for extent in rows.chunk_by(|before, row| row.follows(before)) {
        let (start, end) = (extent[0].at, extent[extent.len() - 1].entry().end);
        let bytes = file.read_at(start, (end - start) as usize)?;
        let index = |at: u64| ((at - start) as usize).min(bytes.len());
        let piece = |row: &Row| (row.position, bytes.slice(index(row.at)..index(row.entry().end)));
        pieces.extend(extent.iter().map(piece));
    }
    Ok(pieces)
}
