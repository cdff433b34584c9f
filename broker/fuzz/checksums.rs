//! Corrects the checksums in an input, so that the fuzzer reaches the parsers behind them. `docs/internals/log.md` and `wire.md` have the
//! layouts. A checksum of 0 is left alone, so damaged input is reached too.

use std::{iter::StepBy, ops::Range};

use crc32c::{crc32c, crc32c_append};
use felix_wire::HEADER_LEN;

const FRAME_LEN: usize = 20;
/// The length of a copy of a direct segment's key, with its frame.
pub(super) const KEY_COPY_LEN: usize = FRAME_LEN + 8;
pub(super) const BLOCK: usize = 4096;
pub(super) const JOURNAL_HEAD_LEN: usize = 1024;
/// The lengths of a record in the directory of a footer, and of the trailer after them.
const RECORD_LEN: usize = 80;
const TRAILER_LEN: usize = 16;

fn put(bytes: &mut [u8], at: usize, checksum: u32) -> Option<()> {
    let field = bytes.get_mut(at..at + 4).filter(|field| **field != [0; 4])?;
    field.copy_from_slice(&checksum.to_le_bytes());
    Some(())
}

/// Writes the checksum of a range right after it.
fn put_behind(bytes: &mut [u8], covered: Range<usize>) -> Option<()> {
    put(bytes, covered.end, crc32c(bytes.get(covered)?))
}

pub(super) fn length_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

pub(super) fn find_all(bytes: &[u8], pattern: &[u8]) -> Vec<usize> {
    memchr::memmem::find_iter(bytes, pattern).collect()
}

/// Corrects the checksum of a state file, or of the file of hard states.
pub(super) fn of_file(bytes: &mut [u8]) {
    put_behind(bytes, 0..bytes.len().saturating_sub(4));
}

/// Corrects every batch in the input, and returns where they begin.
pub(super) fn of_batches(bytes: &mut [u8]) -> Vec<usize> {
    let starts = find_all(bytes, b"FLXB");
    for start in starts.iter().rev() {
        of_batch(&mut bytes[*start..]);
    }
    starts
}

fn of_batch(bytes: &mut [u8]) -> Option<()> {
    let records = bytes.get(HEADER_LEN..HEADER_LEN + length_at(bytes, 16)?)?;
    let head = crc32c_append(u32::from_be_bytes(*b"flxp"), &bytes[..68]);
    put(bytes, 68, crc32c_append(head, records));
    put(
        bytes,
        136,
        crc32c_append(u32::from_be_bytes(*b"flxh"), &bytes[..136]),
    )
}

/// `place` is the location, after the key if the segment has one.
fn of_frame(place: &[u8], bytes: &mut [u8]) -> Option<()> {
    let body = bytes.get(FRAME_LEN..FRAME_LEN + length_at(bytes, 4)?.min(HEADER_LEN))?;
    let mut covered = [place, &bytes[..16], body].concat();
    covered.resize(place.len() + 16 + HEADER_LEN, 0);
    put(bytes, 16, crc32c(&covered))
}

/// Corrects a segment that begins at offset 0.
pub(super) fn of_segment(bytes: &mut [u8]) {
    for frame in of_batches(bytes)
        .iter()
        .filter_map(|batch| batch.checked_sub(FRAME_LEN))
    {
        of_frame(
            [0, frame as u64].map(u64::to_le_bytes).as_flattened(),
            &mut bytes[frame..],
        );
    }
}

/// Corrects a direct segment that begins at offset `base`. Its frames get the checksums for the first copy of its key.
pub(super) fn of_direct_segment(base: u64, bytes: &mut [u8]) -> Option<()> {
    let key = u64::from_le_bytes(*bytes.get(FRAME_LEN..)?.first_chunk()?);
    for copy in [0, BLOCK] {
        let place = [base, copy as u64].map(u64::to_le_bytes);
        of_frame(place.as_flattened(), bytes.get_mut(copy..copy + KEY_COPY_LEN)?);
    }
    let batches = of_batches(bytes);
    for frame in batches.iter().filter_map(|batch| batch.checked_sub(FRAME_LEN)) {
        let place = [key, base, frame as u64].map(u64::to_le_bytes);
        of_frame(place.as_flattened(), &mut bytes[frame..]);
    }
    Some(())
}

pub(super) fn of_journal(bytes: &mut [u8]) {
    if bytes.len() < JOURNAL_HEAD_LEN {
        return;
    }
    of_batches(bytes);
    let key = bytes[..8].to_vec();
    let has_seals = bytes[8..].starts_with(b"SEAL");
    for at in find_all(bytes, &key) {
        if bytes[at + 8..].starts_with(b"SEAL") {
            put_behind(bytes, at..at + 20);
        } else if at >= JOURNAL_HEAD_LEN && at + 24 + FRAME_LEN <= bytes.len() {
            let (place, frame) = bytes[at + 8..].split_at_mut(16);
            of_frame(place, frame);
            if has_seals {
                put(bytes, at - 4, crc32c(&bytes[at..at + 24 + FRAME_LEN]));
            }
        }
    }
    put(bytes, 264, crc32c(&[&key, &bytes[256..264]].concat()));
}

/// Corrects a shared file whose name has the salt with which it begins. Its entries are those of a journal file.
pub(super) fn of_shared_file(bytes: &mut [u8]) -> Option<()> {
    const CHECKPOINT: Range<usize> = 288..296;
    of_journal(bytes);
    let salt = *bytes.first_chunk::<8>()?;
    put(
        bytes,
        CHECKPOINT.end,
        crc32c_append(crc32c(&salt), bytes.get(CHECKPOINT)?),
    );
    of_footer(salt, bytes)
}

/// Where the records of a footer's directory begin.
pub(super) fn footer_records(bytes: &[u8]) -> Option<StepBy<Range<usize>>> {
    let trailer = bytes.len().checked_sub(TRAILER_LEN)?;
    let directory = trailer.checked_sub(length_at(bytes, trailer + 8)? * RECORD_LEN)?;
    Some((directory..trailer).step_by(RECORD_LEN))
}

fn of_footer(salt: [u8; 8], bytes: &mut [u8]) -> Option<()> {
    let records = footer_records(bytes)?;
    let trailer = bytes.len() - TRAILER_LEN;
    let directory = trailer - records.len() * RECORD_LEN;
    let mut table = length_at(bytes, trailer)?;
    for record_end in records.map(|record| record + RECORD_LEN) {
        let table_end = table + length_at(bytes, record_end - 8)?;
        if let Some(checksum) = bytes.get(table..table_end).map(crc32c) {
            put(bytes, record_end - 4, checksum);
        }
        table = table_end;
    }
    let end = bytes.len() - 4;
    put(bytes, end, crc32c_append(crc32c(&salt), &bytes[directory..end]))
}

/// Corrects a message between replicas.
pub(super) fn of_message(bytes: &mut [u8]) -> Option<()> {
    const COUNTS_AT: usize = 95;
    of_batches(bytes);
    let summary = length_at(bytes, COUNTS_AT)?;
    let batches = length_at(bytes, COUNTS_AT + 4)?;
    put_behind(bytes, 0..COUNTS_AT + 8 + summary + 4 * batches)
}
