//! Reads a journal file of a release up to 0.7.0, and distinguishes a torn last commit from damage. It only reads.

use std::{io, path::Path};

use bytes::Bytes;
use memchr::memmem;

use crate::{
    base::machine::{Access, Machine},
    formats::{
        damage::Fault,
        frame::FramedBatch,
        hard_state::{HARD_STATE_LEN, HardStateEntry},
        journal::{
            MAX_LEN,
            entry::{
                ENTRY_CHECKSUM_LEN, ENTRY_HEADER_LEN, decode_entry, decode_hard_state, has_valid_checksum,
            },
            header::{
                HEADER_LEN, Header, SALT_LEN, STOPPED, commit_marker, has_lost_second_copy, is_torn, progress,
            },
        },
        paths::ShardKey,
    },
};

/// What a journal file holds.
#[derive(Default)]
pub(crate) struct Contents {
    /// Sorted by shard and location.
    pub(crate) batches: Vec<FramedBatch>,
    pub(crate) hard_states: Vec<HardStateEntry>,
    pub(crate) fault: Option<Fault>,
    /// Whether entries that were synced may have been lost through `fault`.
    pub(crate) loses_entries: bool,
}

/// What the header of a journal file reveals about the last process that used it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastUse {
    Unknown,
    /// Release 0.2.0 or an earlier one.
    OldRelease,
    Interrupted,
    /// The process stopped cleanly, with both files empty.
    Stopped,
}

pub(crate) fn last_use(machine: &dyn Machine, path: &Path) -> io::Result<LastUse> {
    let bytes = machine.open(path, Access::Read)?.read_at(0, HEADER_LEN)?;
    Ok(match &Header::decode_all(&bytes)[..] {
        [] => LastUse::Unknown,
        headers if headers.iter().any(|header| header.length.is_none()) => LastUse::OldRelease,
        [header] if progress(header.salt, &bytes) == STOPPED => LastUse::Stopped,
        _ => LastUse::Interrupted,
    })
}

/// Reads the intact entries of a file. The spare header is used only if `trusts_spare` is set, because release 0.2.0 leaves a
/// stale salt in it.
pub(crate) fn read(machine: &dyn Machine, path: &Path, trusts_spare: bool) -> io::Result<Contents> {
    let length = machine.info(path)?.length.min(MAX_LEN);
    let bytes = machine.open(path, Access::Read)?.read_at(0, length as usize)?;
    let mut contents = Contents::default();
    if bytes.len() < HEADER_LEN {
        contents.record_fault(Fault::CutShort, true);
        return Ok(contents);
    }
    let mut headers = Header::decode_all(&bytes);
    if headers.is_empty() {
        if trusts_spare {
            headers.extend(Header::decode_spare(&bytes));
        }
        if headers.is_empty() || !is_torn(&bytes) {
            contents.record_fault(Fault::DamagedAt(0), true);
        }
    }
    // Zeros after the salt imitate a header of release 0.2.0, but that release does not write its salt to the spare header.
    if let Some(spare) = Header::decode_spare(&bytes) {
        let same_salt = headers.iter_mut().filter(|header| header.salt == spare.salt);
        same_salt.for_each(|header| *header = spare);
        headers.dedup();
    }
    let has_entry_checksums = headers.iter().any(|header| header.has_entry_checksums);
    for header in headers {
        let intact_to = contents.take_entries(
            &bytes,
            Header {
                has_entry_checksums,
                ..header
            },
        )?;
        contents.detect_damage(&bytes, header, intact_to);
    }
    contents
        .batches
        .sort_by_cached_key(|entry| (ShardKey::of(&entry.batch), entry.location));
    Ok(contents)
}

impl Contents {
    fn record_fault(&mut self, fault: Fault, loses_entries: bool) {
        self.fault.get_or_insert(fault);
        self.loses_entries |= loses_entries;
    }

    /// Collects all entries that have the salt of `header`. Returns the position up to which they follow each other without a
    /// hole.
    fn take_entries(&mut self, file: &Bytes, header: Header) -> io::Result<usize> {
        let finder = memmem::Finder::new(&header.salt);
        let marker = commit_marker(header.salt);
        let mut from = HEADER_LEN;
        let mut intact_to = HEADER_LEN;
        while let Some(at) = finder.find(&file[from..]).map(|distance| from + distance) {
            let start = at - ENTRY_CHECKSUM_LEN;
            let rest = &file[at + SALT_LEN..];
            let body_length = if header.has_entry_checksums && !has_valid_checksum(&file[start..]) {
                None
            } else if let Some(hard_state) = decode_hard_state(rest) {
                self.hard_states.push(hard_state);
                Some(HARD_STATE_LEN)
            } else {
                let entry = decode_entry(file, rest)?;
                let length = entry.as_ref().map(|entry| entry.batch.len());
                self.batches.extend(entry);
                length
            };
            from = body_length.map_or(at + 1, |length| start + ENTRY_HEADER_LEN + length);
            let between = file.get(intact_to..start);
            if body_length.is_some() && between.is_some_and(|bytes| bytes.is_empty() || bytes == marker) {
                intact_to = from;
            }
        }
        Ok(intact_to)
    }

    /// Records what a crash cannot explain. A crash can tear only the last commit, and never changes the length of the file.
    fn detect_damage(&mut self, file: &[u8], header: Header, intact_to: usize) {
        let Some(length) = header.length else { return };
        let rest = &file[intact_to..];
        let marker = commit_marker(header.salt);
        let has_later_commit = memmem::rfind(rest, &marker).is_some_and(|at| at > 0);
        let has_hole =
            has_later_commit || (intact_to as u64 + 1..STOPPED).contains(&progress(header.salt, file));
        if (file.len() as u64) < length {
            let next_salt = rest.get(ENTRY_CHECKSUM_LEN..ENTRY_CHECKSUM_LEN + SALT_LEN);
            let goes_on = rest.starts_with(&marker) || next_salt.is_none_or(|salt| salt == header.salt);
            self.record_fault(Fault::CutShort, goes_on);
        }
        // Damage that runs from the header over all entries would look like an empty file.
        if has_hole || (intact_to == HEADER_LEN && has_lost_second_copy(file)) {
            self.record_fault(Fault::DamagedAt(intact_to as u64), true);
        }
    }
}
