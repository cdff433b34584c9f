//! The bytes of a journal file.
//!
//! The file begins with a random *key*, and so does each of its entries. A new key therefore empties the file with one small write.
//! The key also finds the entries behind a damaged one, and no publisher can make a record look like an entry.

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
    paths::ShardKey,
};

const KEY_LEN: usize = 8;
/// The key stands in two sectors, so that damage to one does not lose all entries.
const KEYS_AT: [usize; 2] = [0, 512];
const ENTRIES_AT: usize = 1024;
/// Bytes before the batch of an entry: the key, the batch's place, and its frame.
pub(crate) const ENTRY_HEAD_LEN: usize = KEY_LEN + size_of::<Place>() + FRAME_LEN;
/// No journal file is longer, so no more of one is read.
const MAX_LEN: u64 = 64 << 20;

type Key = [u8; KEY_LEN];

/// A journal file that can be written.
#[derive(Debug)]
pub(crate) struct JournalFile {
    pub(crate) path: PathBuf,
    file: Arc<dyn File>,
    key: Key,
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
        let key = write_new_key(disk, &*file)?;
        file.sync()?;
        Ok(Self {
            path,
            file,
            key,
            position: ENTRIES_AT as u64,
            length,
        })
    }

    /// Overwrites the void entries. No checksum covers the key, so a write that is torn right behind its key makes the entry valid
    /// again that stood there. That does harm if recovery has dropped the entry, and other batches have its place now.
    pub(crate) fn erase(&self) -> io::Result<()> {
        write_zeros(&*self.file, self.position, self.length)?;
        self.file.sync()
    }

    pub(crate) const fn room(&self) -> u64 {
        self.length.saturating_sub(self.position)
    }

    /// Appends an entry for each batch, and syncs.
    pub(crate) fn commit(&mut self, disk: &Disk, batches: &[Framed]) -> io::Result<()> {
        write_entries(&*self.file, self.key, self.position, batches)?;
        self.position += entry_bytes(batches);
        disk.commit(&*self.file, CommitFile::Journal, batches)
    }
}

/// What batches take in a journal file.
pub(crate) fn entry_bytes(batches: &[Framed]) -> u64 {
    batches
        .iter()
        .map(|framed| (ENTRY_HEAD_LEN + framed.batch.len()) as u64)
        .sum()
}

/// Makes a file with just these entries.
pub(crate) fn write_whole(disk: &Disk, path: &Path, batches: &[Framed]) -> io::Result<()> {
    disk.replace(path, |file| {
        write_entries(file, write_new_key(disk, file)?, ENTRIES_AT as u64, batches)
    })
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

fn write_new_key(disk: &Disk, file: &dyn File) -> io::Result<Key> {
    let key = disk.machine.random().max(1).to_le_bytes();
    let mut head = [0; ENTRIES_AT];
    for at in KEYS_AT {
        head[at..at + KEY_LEN].copy_from_slice(&key);
    }
    file.write_at(0, &mut [IoSlice::new(&head)])?;
    Ok(key)
}

fn write_entries(file: &dyn File, key: Key, position: u64, batches: &[Framed]) -> io::Result<()> {
    write_with_heads(file, position, batches, |framed| {
        let mut head = [0; ENTRY_HEAD_LEN];
        let mut out = &mut head[..];
        out.put_slice(&key);
        framed.place.encode(&mut out);
        out.put_slice(&framed.frame());
        head
    })
}

/// The good entries of a file, ordered by shard and place.
pub(crate) fn read_entries(machine: &dyn Machine, path: &Path) -> io::Result<Vec<Framed>> {
    let length = machine.info(path)?.length.min(MAX_LEN);
    let bytes = machine.open(path, Access::Read)?.read_at(0, length as usize)?;
    let Some((head, body)) = bytes.split_at_checked(ENTRIES_AT) else {
        return Ok(Vec::new());
    };
    let mut keys = KEYS_AT.map(|at| &head[at..at + KEY_LEN]).to_vec();
    keys.dedup();
    let mut entries = Vec::new();
    for key in keys.into_iter().filter(|key| *key != Key::default()) {
        let finder = memmem::Finder::new(key);
        let mut rest = body;
        while let Some(at) = finder.find(rest) {
            let entry = decode_entry(&bytes, &rest[at + KEY_LEN..])?;
            rest = &rest[at
                + entry
                    .as_ref()
                    .map_or(1, |entry| ENTRY_HEAD_LEN + entry.batch.len())..];
            entries.extend(entry);
        }
    }
    entries.sort_by_cached_key(|entry| (ShardKey::of(&entry.batch), entry.place));
    Ok(entries)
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
