//! An entry of a journal file: a batch with its location, or a hard state.
//!
//! A checksum before each entry binds the entry to its salt. Without it, a write that is torn right after its salt would make the
//! stale entry at that position valid again, although its log may have been truncated since.

use bytes::BufMut;

use super::header::{SALT_LEN, Salt};
use crate::formats::{
    frame::{self, FRAME_LEN, FramedBatch, Location},
    hard_state::HARD_STATE_LEN,
};

pub(crate) const ENTRY_CHECKSUM_LEN: usize = 4;
/// The bytes before the batch of an entry: the entry's checksum, the salt, the batch's location, and its frame.
pub(crate) const ENTRY_HEADER_LEN: usize = ENTRY_CHECKSUM_LEN + SALT_LEN + size_of::<Location>() + FRAME_LEN;
/// The length of an entry that holds a hard state.
pub(crate) const HARD_STATE_ENTRY_LEN: usize = ENTRY_HEADER_LEN + HARD_STATE_LEN;

/// The space that these batches need in a journal file.
pub(crate) fn entry_bytes(batches: &[FramedBatch]) -> u64 {
    batches
        .iter()
        .map(|framed| (ENTRY_HEADER_LEN + framed.batch.len()) as u64)
        .sum()
}

pub(crate) fn entry_header(salt: Salt, location: Location, frame: [u8; FRAME_LEN]) -> [u8; ENTRY_HEADER_LEN] {
    let mut header = [0; ENTRY_HEADER_LEN];
    let mut out = &mut header[ENTRY_CHECKSUM_LEN..];
    out.put_slice(&salt);
    location.encode(&mut out);
    out.put_slice(&frame);
    let entry_checksum = frame::checksum(&header[ENTRY_CHECKSUM_LEN..]);
    header[..ENTRY_CHECKSUM_LEN].copy_from_slice(&entry_checksum.to_le_bytes());
    header
}

pub(crate) fn has_valid_checksum(entry: &[u8]) -> bool {
    entry
        .get(ENTRY_CHECKSUM_LEN..ENTRY_HEADER_LEN)
        .is_some_and(|covered| entry.starts_with(&frame::checksum(covered).to_le_bytes()))
}
