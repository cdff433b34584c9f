//! An entry of a journal file: a batch with its location, or a hard state.
//!
//! A checksum before each entry binds the entry to its salt. Without it, a write that is torn right after its salt would make the
//! stale entry at that position valid again, although its log may have been truncated since.

use std::io;

use bytes::{Buf, BufMut, Bytes};
use felix_wire::Batch;

use super::header::{SALT_LEN, Salt};
use crate::formats::{
    frame::{self, FRAME_LEN, FramedBatch, Location},
    hard_state::{HARD_STATE_LEN, HardStateEntry},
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

/// The entry of a hard state.
pub(crate) fn of_hard_state(salt: Salt, hard_state: HardStateEntry) -> Vec<u8> {
    let mut body = [0; HARD_STATE_LEN];
    hard_state.encode(&mut &mut body[..]);
    let header = entry_header(salt, Location::default(), frame::of_hard_state(&body));
    [&header[..], &body].concat()
}

/// The length of the entry at the beginning of `bytes`, if its header is intact and has this salt.
pub(crate) fn entry_length(bytes: &[u8], salt: Salt) -> Option<usize> {
    let header = bytes.get(..ENTRY_HEADER_LEN)?;
    let mut after_kind = &header[ENTRY_HEADER_LEN - FRAME_LEN + 4..];
    (header[ENTRY_CHECKSUM_LEN..].starts_with(&salt) && has_valid_checksum(header))
        .then(|| ENTRY_HEADER_LEN + after_kind.get_u32_le() as usize)
}

/// Decodes the bytes after a salt, if they are a hard state.
pub(crate) fn decode_hard_state(mut rest: &[u8]) -> Option<HardStateEntry> {
    if Location::decode(&mut rest)? != Location::default() {
        return None;
    }
    let (frame, rest) = rest.split_first_chunk()?;
    let body = rest.first_chunk::<HARD_STATE_LEN>()?;
    if *frame != frame::of_hard_state(body) {
        return None;
    }
    HardStateEntry::decode(body)
}

/// Decodes the bytes after a salt as a batch. `rest` must be a slice of `file`.
pub(crate) fn decode_entry(file: &Bytes, mut rest: &[u8]) -> io::Result<Option<FramedBatch>> {
    let Some(location) = Location::decode(&mut rest) else {
        return Ok(None);
    };
    Ok(frame::decode(location, None, rest)?.and_then(|(index, length)| {
        let batch = Batch::check(file.slice_ref(rest.get(FRAME_LEN..FRAME_LEN + length)?)).ok()?;
        Some(FramedBatch {
            location,
            index,
            batch,
        })
    }))
}
