//! Reads a journal file, and tells a torn last commit from damage. It changes nothing.

use std::{io, path::Path};

use bytes::Bytes;
use felix_wire::Batch;
use memchr::memmem;

use super::{
    file::{ENTRY_HEAD_LEN, MAX_LEN, SEAL_LEN, is_sealed},
    head::{HEAD_LEN, Head, KEY_LEN, STOPPED, commit_marker, is_torn},
};
use crate::{
    audit::Fault,
    frame::{self, FRAME_LEN, Framed, Place},
    machine::{Access, Machine},
    notes::{NOTE_LEN, Numbered},
    paths::ShardKey,
};

/// What a journal file holds.
#[derive(Default)]
pub(crate) struct Contents {
    /// Ordered by shard and place.
    pub(crate) batches: Vec<Framed>,
    pub(crate) notes: Vec<Numbered>,
    pub(crate) fault: Option<Fault>,
    /// Whether the fault may have cost entries that were synced.
    pub(crate) loses_entries: bool,
}

/// What the head of a journal file says about the last process that used it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastUse {
    Unknown,
    /// Release 0.2.0 or an earlier one.
    OldRelease,
    Interrupted,
    /// It stopped with both files empty.
    Stopped,
}

pub(crate) fn last_use(machine: &dyn Machine, path: &Path) -> io::Result<LastUse> {
    let bytes = machine.open(path, Access::Read)?.read_at(0, HEAD_LEN)?;
    Ok(match &Head::decode_all(&bytes)[..] {
        [] => LastUse::Unknown,
        heads if heads.iter().any(|head| head.length.is_none()) => LastUse::OldRelease,
        [head] if head.progress(&bytes) == STOPPED => LastUse::Stopped,
        _ => LastUse::Interrupted,
    })
}

/// Reads the good entries of a file. Release 0.2.0 leaves a spare head with a void key, so that counts only if `trusts_spare`.
pub(crate) fn read(machine: &dyn Machine, path: &Path, trusts_spare: bool) -> io::Result<Contents> {
    let length = machine.info(path)?.length.min(MAX_LEN);
    let bytes = machine.open(path, Access::Read)?.read_at(0, length as usize)?;
    let mut contents = Contents::default();
    if bytes.len() < HEAD_LEN {
        contents.note_fault(Fault::CutShort, true);
        return Ok(contents);
    }
    let mut heads = Head::decode_all(&bytes);
    if heads.is_empty() {
        heads.extend(Head::decode_spare(&bytes).filter(|_| trusts_spare));
        if heads.is_empty() || !is_torn(&bytes) {
            contents.note_fault(Fault::DamagedAt(0), true);
        }
    }
    let has_seals = heads.iter().any(|head| head.has_seals);
    for head in heads {
        let whole_to = contents.take_entries(&bytes, Head { has_seals, ..head })?;
        contents.judge(&bytes, head, whole_to);
    }
    contents
        .batches
        .sort_by_cached_key(|entry| (ShardKey::of(&entry.batch), entry.place));
    Ok(contents)
}

impl Contents {
    fn note_fault(&mut self, fault: Fault, loses_entries: bool) {
        self.fault.get_or_insert(fault);
        self.loses_entries |= loses_entries;
    }

    /// Takes all entries with the key of `head`. Gives the position up to which they follow each other without a hole.
    fn take_entries(&mut self, file: &Bytes, head: Head) -> io::Result<usize> {
        let (finder, marker) = (memmem::Finder::new(&head.key), commit_marker(head.key));
        let (mut from, mut whole_to) = (HEAD_LEN, HEAD_LEN);
        while let Some(at) = finder.find(&file[from..]).map(|distance| from + distance) {
            let (start, rest) = (at - SEAL_LEN, &file[at + KEY_LEN..]);
            let body_length = if head.has_seals && !is_sealed(&file[start..]) {
                None
            } else if let Some(note) = decode_note(rest) {
                self.notes.push(note);
                Some(NOTE_LEN)
            } else {
                let entry = decode_entry(file, rest)?;
                let length = entry.as_ref().map(|entry| entry.batch.len());
                self.batches.extend(entry);
                length
            };
            from = body_length.map_or(at + 1, |length| start + ENTRY_HEAD_LEN + length);
            let between = file.get(whole_to..start);
            if body_length.is_some() && between.is_some_and(|bytes| bytes.is_empty() || bytes == marker) {
                whole_to = from;
            }
        }
        Ok(whole_to)
    }

    /// Only the last commit can be torn, and no crash changes the length of a file.
    fn judge(&mut self, file: &[u8], head: Head, whole_to: usize) {
        let Some(length) = head.length else { return };
        let (rest, marker) = (&file[whole_to..], commit_marker(head.key));
        let has_later_commit = memmem::rfind(rest, &marker).is_some_and(|at| at > 0);
        let has_hole = has_later_commit || (whole_to as u64 + 1..STOPPED).contains(&head.progress(file));
        if (file.len() as u64) < length {
            let next_key = rest.get(SEAL_LEN..SEAL_LEN + KEY_LEN);
            let goes_on = rest.starts_with(&marker) || next_key.is_none_or(|key| key == head.key);
            self.note_fault(Fault::CutShort, goes_on);
        }
        if has_hole {
            self.note_fault(Fault::DamagedAt(whole_to as u64), true);
        }
    }
}

/// Decodes what follows a key, if that is a note.
fn decode_note(mut rest: &[u8]) -> Option<Numbered> {
    Place::decode(&mut rest).filter(|place| *place == Place::default())?;
    let (frame, rest) = rest.split_first_chunk()?;
    let body = rest.first_chunk::<NOTE_LEN>()?;
    Numbered::decode(body).filter(|_| *frame == frame::of_note(body))
}

/// Decodes what follows a key. `rest` is a part of `file`.
fn decode_entry(file: &Bytes, mut rest: &[u8]) -> io::Result<Option<Framed>> {
    let Some(place) = Place::decode(&mut rest) else {
        return Ok(None);
    };
    Ok(frame::decode(place, rest)?.and_then(|(index, length)| {
        let batch = Batch::check(file.slice_ref(rest.get(FRAME_LEN..FRAME_LEN + length)?)).ok()?;
        Some(Framed { place, index, batch })
    }))
}
