//! The bytes of a journal file.
//!
//! The file begins with a random *key*, and so does each of its entries. A new key therefore empties the file with one small write.
//! The key also finds the entries behind a damaged one, and no publisher can make a record look like an entry.
//!
//! A *seal* before each entry binds it to its key. Without one, a write that is torn right behind its key would make the void entry
//! at that position valid again, although its log may have been cut since. Only replicated logs are cut while the
//! broker runs, so only volumes with notes have seals.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{BufMut, Bytes};
use felix_wire::Batch;
use memchr::memmem;

use crate::{
    disk::{CommitFile, Disk, write_with_heads},
    frame::{self, FRAME_LEN, Framed, Place},
    machine::{Access, File, Machine},
    notes::{NOTE_LEN, Numbered},
    paths::ShardKey,
};

const KEY_LEN: usize = 8;
const SEAL_LEN: usize = 4;
/// This follows the keys of a file whose entries have seals.
const HAS_SEALS: &[u8] = b"SEAL";
/// The key stands in two sectors, so that damage to one does not lose all entries.
const KEYS_AT: [usize; 2] = [0, 512];
const ENTRIES_AT: usize = 1024;
/// Most bytes before the batch of an entry: the seal, the key, the batch's place, and its frame.
pub(crate) const ENTRY_HEAD_LEN: usize = SEAL_LEN + KEY_LEN + size_of::<Place>() + FRAME_LEN;
/// What a note takes in a journal file.
pub(crate) const NOTE_ENTRY_LEN: usize = ENTRY_HEAD_LEN + NOTE_LEN;
/// No journal file is longer, so no more of one is read.
const MAX_LEN: u64 = 64 << 20;

type Key = [u8; KEY_LEN];

/// A journal file that can be written.
#[derive(Debug)]
pub(crate) struct JournalFile {
    pub(crate) path: PathBuf,
    file: Arc<dyn File>,
    key: Key,
    has_seals: bool,
    position: u64,
    length: u64,
}

impl JournalFile {
    /// Makes a file of zeros. A sync after overwriting blocks takes one flush of the device, and after writing new ones two.
    pub(crate) fn create(disk: &Disk, path: PathBuf) -> io::Result<Self> {
        let length = disk.sizes.journal_file.max(ENTRIES_AT as u64);
        disk.replace(&path, |file| write_zeros(file, 0, length))?;
        Self::reset(disk, path)
    }

    /// Opens a file and makes all its entries void.
    pub(crate) fn reset(disk: &Disk, path: PathBuf) -> io::Result<Self> {
        let length = disk.machine.info(&path)?.length.min(MAX_LEN);
        let file = disk.machine.open(&path, Access::Write)?;
        let has_seals = disk.notes.are_used();
        let key = write_new_key(disk, &*file, has_seals)?;
        file.sync()?;
        Ok(Self {
            path,
            file,
            key,
            has_seals,
            position: ENTRIES_AT as u64,
            length,
        })
    }

    /// Overwrites the void entries. Without seals, a write that is torn right behind its key makes the entry valid
    /// again that stood there. That does harm if recovery has dropped the entry, and other batches have its place now.
    pub(crate) fn erase(&self) -> io::Result<()> {
        if self.has_seals {
            return Ok(());
        }
        write_zeros(&*self.file, self.position, self.length)?;
        self.file.sync()
    }

    /// The bytes that each entry leaves out.
    const fn left_out(&self) -> usize {
        if self.has_seals { 0 } else { SEAL_LEN }
    }

    pub(crate) const fn room(&self) -> u64 {
        self.length.saturating_sub(self.position)
    }

    /// Appends an entry for each note. The next commit syncs them.
    pub(crate) fn write_notes(&mut self, notes: impl Iterator<Item = Numbered>) -> io::Result<()> {
        let mut bytes = Vec::new();
        for note in notes {
            let mut body = [0; NOTE_LEN];
            note.encode(&mut &mut body[..]);
            bytes
                .put_slice(&entry_head(self.key, Place::default(), frame::of_note(&body))[self.left_out()..]);
            bytes.put_slice(&body);
        }
        if !bytes.is_empty() {
            self.file.write_at(self.position, &mut [IoSlice::new(&bytes)])?;
            self.position += bytes.len() as u64;
        }
        Ok(())
    }

    /// Appends an entry for each batch, and syncs.
    pub(crate) fn commit(&mut self, disk: &Disk, batches: &[Framed]) -> io::Result<()> {
        if self.has_seals && !batches.is_empty() {
            write_with_heads(&*self.file, self.position, batches, |framed| {
                entry_head(self.key, framed.place, framed.frame())
            })?;
        } else if !batches.is_empty() {
            write_entries(&*self.file, self.key, self.position, batches)?;
        }
        self.position += entry_bytes(batches) - (batches.len() * self.left_out()) as u64;
        disk.commit(&*self.file, CommitFile::Journal, batches)
    }
}

/// A page at a time: the kernel caches larger writes in larger units, which make each small commit dearer.
fn write_zeros(file: &dyn File, mut from: u64, to: u64) -> io::Result<()> {
    const PAGE: [u8; 4096] = [0; 4096];
    while from < to {
        let end = (from + 1).next_multiple_of(PAGE.len() as u64).min(to);
        file.write_at(from, &mut [IoSlice::new(&PAGE[..(end - from) as usize])])?;
        from = end;
    }
    Ok(())
}

/// What batches take in a journal file at most.
pub(crate) fn entry_bytes(batches: &[Framed]) -> u64 {
    batches
        .iter()
        .map(|framed| (ENTRY_HEAD_LEN + framed.batch.len()) as u64)
        .sum()
}

/// Makes a file with just these entries.
pub(crate) fn write_whole(disk: &Disk, path: &Path, batches: &[Framed]) -> io::Result<()> {
    disk.replace(path, |file| {
        write_entries(
            file,
            write_new_key(disk, file, false)?,
            ENTRIES_AT as u64,
            batches,
        )
    })
}

fn write_new_key(disk: &Disk, file: &dyn File, has_seals: bool) -> io::Result<Key> {
    let key = disk.machine.random().max(1).to_le_bytes();
    let mut head = [0; ENTRIES_AT];
    for at in KEYS_AT {
        let mut out = &mut head[at..];
        out.put_slice(&key);
        if has_seals {
            out.put_slice(HAS_SEALS);
        }
    }
    file.write_at(0, &mut [IoSlice::new(&head)])?;
    Ok(key)
}

fn write_entries(file: &dyn File, key: Key, position: u64, batches: &[Framed]) -> io::Result<()> {
    write_with_heads(file, position, batches, |framed| {
        let mut head = [0; ENTRY_HEAD_LEN - SEAL_LEN];
        let mut out = &mut head[..];
        out.put_slice(&key);
        framed.place.encode(&mut out);
        out.put_slice(&framed.frame());
        head
    })
}

fn entry_head(key: Key, place: Place, frame: [u8; FRAME_LEN]) -> [u8; ENTRY_HEAD_LEN] {
    let mut head = [0; ENTRY_HEAD_LEN];
    let mut out = &mut head[SEAL_LEN..];
    out.put_slice(&key);
    place.encode(&mut out);
    out.put_slice(&frame);
    let seal = frame::checksum(&head[SEAL_LEN..]);
    head[..SEAL_LEN].copy_from_slice(&seal.to_le_bytes());
    head
}

fn is_sealed(entry: &[u8]) -> bool {
    entry
        .get(SEAL_LEN..ENTRY_HEAD_LEN)
        .is_some_and(|covered| entry.starts_with(&frame::checksum(covered).to_le_bytes()))
}

/// The good entries of a file: batches, ordered by shard and place, and notes.
pub(crate) fn read_entries(machine: &dyn Machine, path: &Path) -> io::Result<(Vec<Framed>, Vec<Numbered>)> {
    let length = machine.info(path)?.length.min(MAX_LEN);
    let bytes = machine.open(path, Access::Read)?.read_at(0, length as usize)?;
    let Some((head, body)) = bytes.split_at_checked(ENTRIES_AT) else {
        return Ok(Default::default());
    };
    let mut keys = KEYS_AT.map(|at| &head[at..at + KEY_LEN]).to_vec();
    keys.dedup();
    let has_seals = KEYS_AT
        .iter()
        .any(|at| head[at + KEY_LEN..].starts_with(HAS_SEALS));
    let (mut entries, mut notes) = (Vec::new(), Vec::new());
    for key in keys.into_iter().filter(|key| *key != Key::default()) {
        let finder = memmem::Finder::new(key);
        let mut rest = body;
        while let Some(at) = finder.find(rest) {
            if has_seals && !is_sealed(&bytes[bytes.len() - rest.len() + at - SEAL_LEN..]) {
                rest = &rest[at + 1..];
                continue;
            }
            if let Some(note) = decode_note(&rest[at + KEY_LEN..]) {
                notes.push(note);
                rest = &rest[at + NOTE_ENTRY_LEN - SEAL_LEN..];
                continue;
            }
            let entry = decode_entry(&bytes, &rest[at + KEY_LEN..])?;
            rest = &rest[at
                + entry
                    .as_ref()
                    .map_or(1, |entry| ENTRY_HEAD_LEN - SEAL_LEN + entry.batch.len())..];
            entries.extend(entry);
        }
    }
    entries.sort_by_cached_key(|entry| (ShardKey::of(&entry.batch), entry.place));
    Ok((entries, notes))
}

/// Decodes what follows a key, if that is a note.
fn decode_note(mut rest: &[u8]) -> Option<Numbered> {
    Place::decode(&mut rest).filter(|place| *place == Place::default())?;
    let (frame, rest) = rest.split_first_chunk()?;
    let body = rest.first_chunk::<NOTE_LEN>()?;
    (*frame == frame::of_note(body)).then(|| Numbered::decode(body))
}

/// Decodes what follows a key. `rest` is a part of `file`.
fn decode_entry(file: &Bytes, mut rest: &[u8]) -> io::Result<Option<Framed>> {
    let Some(place) = Place::decode(&mut rest) else {
        return Ok(None);
    };
    Ok(frame::decode(place, rest)?.and_then(|(number, length)| {
        let batch = Batch::check(file.slice_ref(rest.get(FRAME_LEN..FRAME_LEN + length)?)).ok()?;
        Some(Framed { place, number, batch })
    }))
}
