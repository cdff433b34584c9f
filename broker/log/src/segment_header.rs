//! The header of a direct segment, which holds its key. A segment of format 1 has no header.
//!
//! The header takes two blocks. Each begins with a copy of the key, so one damaged sector does not cost the whole segment.

use std::io::{self, IoSlice};

use felix_wire::Offset;

use crate::{
    frame::{self, CHECKED_LEN, FRAME_LEN, Location, SegmentKey},
    machine::File,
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

/// The key of the segment that begins at `base`, or `None` if it has format 1.
pub(crate) fn read_key(file: &dyn File, base: Offset) -> io::Result<Option<SegmentKey>> {
    for location in copies(base) {
        let bytes = file.read_at(location.position, CHECKED_LEN)?;
        let key = decode_copy(location, &bytes);
        if key.is_some() || bytes.is_empty() || frame::decode(location, None, &bytes)?.is_some() {
            return Ok(key);
        }
    }
    Ok(None)
}

fn decode_copy(location: Location, bytes: &[u8]) -> Option<SegmentKey> {
    let (frame, rest) = bytes.split_first_chunk::<FRAME_LEN>()?;
    let key = SegmentKey(u64::from_le_bytes(*rest.first_chunk()?));
    (*frame == frame::of_key(location, key)).then_some(key)
}
