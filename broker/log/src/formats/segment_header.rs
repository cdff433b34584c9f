//! The header of a direct segment, which holds its key. Releases up to 0.7.0 have written such segments. A segment of format 1 has no header.
//!
//! The header takes two blocks. Each begins with a copy of the key, so one damaged sector does not cost the whole segment. In
//! format 1 a record can imitate the second copy, so that copy alone does not prove the format.

use std::io::{self, IoSlice};

use felix_wire::Offset;

use crate::{
    base::machine::{File, ReadAt},
    formats::frame::{self, CHECKED_LEN, FRAME_LEN, Location, SegmentKey},
};

/// Direct commits begin and end at multiples of this many bytes.
pub(crate) const BLOCK: usize = 4096;
/// The length of the header in bytes.
pub(crate) const HEADER_BYTES: u64 = 2 * BLOCK as u64;
/// Padding is never longer than this.
pub(crate) static ZEROS: [u8; BLOCK] = [0; BLOCK];

/// The number of bytes from `position` to the next block boundary.
pub(crate) const fn padding_after(position: u64) -> usize {
    (position.wrapping_neg() % BLOCK as u64) as usize
}

/// The position of the first batch in a segment with this key.
pub(crate) const fn first_position(key: Option<SegmentKey>) -> u64 {
    if key.is_some() { HEADER_BYTES } else { 0 }
}

fn copies(base: Offset) -> [Location; 2] {
    [0, BLOCK].map(|position| Location::start_of(base).plus(position))
}

pub(crate) fn write(file: &dyn File, base: Offset, key: SegmentKey) -> io::Result<()> {
    let mut header = Vec::new();
    for location in copies(base) {
        header.extend(frame::of_key(location, key));
        header.extend(key.0.to_le_bytes());
        header.resize(header.len().next_multiple_of(BLOCK), 0);
    }
    file.write_at(0, &mut [IoSlice::new(&header)])
}

/// The key in copy 0 or 1 of the header, if that copy is intact.
pub(crate) fn read_copy(file: &dyn ReadAt, base: Offset, number: usize) -> io::Result<Option<SegmentKey>> {
    let location = copies(base)[number];
    Ok(decode_copy(
        location,
        &file.read_at(location.position, CHECKED_LEN)?,
    ))
}

pub(crate) fn decode_copy(location: Location, bytes: &[u8]) -> Option<SegmentKey> {
    let (frame, rest) = bytes.split_first_chunk::<FRAME_LEN>()?;
    let key = SegmentKey(u64::from_le_bytes(*rest.first_chunk()?));
    (*frame == frame::of_key(location, key)).then_some(key)
}
