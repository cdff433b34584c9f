//! Writes a journal file.
//!
//! The file begins with a random *key*, and so does each of its entries. A new key therefore empties the file with a small write.
//! The key also finds the entries behind a damaged one, and no publisher can make a record look like an entry.
//!
//! A *seal* before each entry binds it to its key. Without one, a write that is torn right behind its key would make the void entry
//! at that position valid again, although its log may have been cut since.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::BufMut;

use super::head::{self, COPY_LEN, HEAD_LEN, KEY_LEN, Key, PROGRESS_AT, STOPPED, commit_marker};
use crate::{
    disk::{CommitFile, Disk, write_with_heads},
    frame::{self, FRAME_LEN, Framed, Place},
    machine::{Access, File},
    notes::{NOTE_LEN, Numbered},
};

pub(super) const SEAL_LEN: usize = 4;
/// The bytes before the batch of an entry: the seal, the key, the batch's place, and its frame.
pub(crate) const ENTRY_HEAD_LEN: usize = SEAL_LEN + KEY_LEN + size_of::<Place>() + FRAME_LEN;
/// What a note takes in a journal file.
pub(crate) const NOTE_ENTRY_LEN: usize = ENTRY_HEAD_LEN + NOTE_LEN;
/// No journal file is longer, so no more of one is read.
pub(super) const MAX_LEN: u64 = 64 << 20;
/// The length of a file without room for entries.
const MIN_LEN: u64 = (HEAD_LEN + COPY_LEN) as u64;

/// A journal file that can be written.
#[derive(Debug)]
pub(crate) struct JournalFile {
    pub(crate) path: PathBuf,
    file: Arc<dyn File>,
    key: Key,
    position: u64,
    /// The position that the head has been told.
    progress: u64,
    length: u64,
}

impl JournalFile {
    /// Makes a file of zeros. A sync after overwriting blocks takes one flush of the device, and after writing new ones two.
    pub(crate) fn create(disk: &Disk, path: PathBuf) -> io::Result<Self> {
        let length = disk.sizes.journal_file.clamp(MIN_LEN, MAX_LEN);
        disk.replace(&path, |file| {
            write_zeros(file, length)?;
            // A file without a head counts as damaged.
            write_new_key(disk, file, length).map(drop)
        })?;
        Self::reset(disk, path)
    }

    /// Opens a file and makes all its entries void.
    pub(crate) fn reset(disk: &Disk, path: PathBuf) -> io::Result<Self> {
        let length = disk.machine.info(&path)?.length.clamp(MIN_LEN, MAX_LEN);
        let file = disk.machine.open(&path, Access::Write)?;
        let key = write_new_key(disk, &*file, length)?;
        file.sync()?;
        Ok(Self {
            path,
            file,
            key,
            position: HEAD_LEN as u64,
            progress: HEAD_LEN as u64,
            length,
        })
    }

    /// The bytes that the entries of the next commit may take.
    pub(crate) const fn room(&self) -> u64 {
        self.length
            .saturating_sub(self.position + (KEY_LEN + COPY_LEN) as u64)
    }

    /// Appends an entry for each note and each batch, and syncs.
    pub(crate) fn commit(
        &mut self,
        disk: &Disk,
        notes: impl Iterator<Item = Numbered>,
        batches: &[Framed],
    ) -> io::Result<()> {
        let mut bytes = commit_marker(self.key).to_vec();
        let mut is_awaited = !batches.is_empty();
        for note in notes {
            is_awaited |= note.is_of_replica();
            let mut body = [0; NOTE_LEN];
            note.encode(&mut &mut body[..]);
            bytes.put_slice(&entry_head(self.key, Place::default(), frame::of_note(&body)));
            bytes.put_slice(&body);
        }
        self.file.write_at(self.position, &mut [IoSlice::new(&bytes)])?;
        self.position += bytes.len() as u64;
        if !batches.is_empty() {
            write_entries(&*self.file, self.key, self.position, batches)?;
            self.position += entry_bytes(batches);
        }
        if !is_awaited {
            // Peers tell a restored volume by its count of commits, which must not rise while it promises nothing.
            return self.file.sync();
        }
        disk.commit(&*self.file, CommitFile::Journal, batches)
    }

    /// Tells the head how far the file is synced, so that damage to its last entries is not taken for a torn write. The next commit
    /// syncs that.
    pub(crate) fn record_progress(&mut self) -> io::Result<()> {
        if self.progress < self.position {
            write_progress(&*self.file, self.key, self.position)?;
            self.progress = self.position;
        }
        Ok(())
    }

    /// Tells the head that both files are empty, and stay so until the next start.
    pub(crate) fn record_stop(self) -> io::Result<()> {
        write_progress(&*self.file, self.key, STOPPED)?;
        self.file.sync()
    }
}

/// A page at a time: the kernel caches larger writes in larger units, which make each small commit dearer.
fn write_zeros(file: &dyn File, length: u64) -> io::Result<()> {
    const PAGE: [u8; 4096] = [0; 4096];
    for from in (0..length).step_by(PAGE.len()) {
        let bytes = PAGE.len().min((length - from) as usize);
        file.write_at(from, &mut [IoSlice::new(&PAGE[..bytes])])?;
    }
    Ok(())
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
    let bytes = entry_bytes(batches);
    disk.replace(path, |file| {
        let key = write_new_key(disk, file, MIN_LEN + bytes)?;
        write_entries(file, key, HEAD_LEN as u64, batches)?;
        write_progress(file, key, HEAD_LEN as u64 + bytes)
    })
}

fn write_new_key(disk: &Disk, file: &dyn File, length: u64) -> io::Result<Key> {
    let key = disk.machine.random().clamp(1, u64::MAX - 1).to_le_bytes();
    file.write_at(0, &mut [IoSlice::new(&head::encode(key, length))])?;
    let spare = head::encode_copy(key, length);
    file.write_at(length - COPY_LEN as u64, &mut [IoSlice::new(&spare)])?;
    Ok(key)
}

fn write_progress(file: &dyn File, key: Key, position: u64) -> io::Result<()> {
    let progress = head::encode_progress(key, position);
    file.write_at(PROGRESS_AT as u64, &mut [IoSlice::new(&progress)])
}

fn write_entries(file: &dyn File, key: Key, position: u64, batches: &[Framed]) -> io::Result<()> {
    write_with_heads(file, position, batches, |framed| {
        entry_head(key, framed.place, framed.frame())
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

pub(super) fn is_sealed(entry: &[u8]) -> bool {
    entry
        .get(SEAL_LEN..ENTRY_HEAD_LEN)
        .is_some_and(|covered| entry.starts_with(&frame::checksum(covered).to_le_bytes()))
}
