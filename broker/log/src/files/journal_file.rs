//! Writes a journal file.
//!
//! The file begins with a random *salt*, and each entry repeats it. Writing a new salt therefore invalidates all entries with one
//! small write. Searching for the salt also finds the entries after a damaged one. Publishers do not know the salt, so they
//! cannot make a record look like an entry.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::BufMut;
use felix_wire::Offset;

use crate::{
    base::machine::{Access, File, if_found},
    files::disk::{CommitFile, Disk, write_with_headers},
    formats::{
        frame::{self, FramedBatch, Location},
        hard_state::{HARD_STATE_LEN, HardStateEntry},
        journal::{
            FILES, MAX_LEN,
            entry::{entry_bytes, entry_header},
            header::{
                self, COPY_LEN, HEADER_LEN, PROGRESS_AT, SALT_LEN, SECOND_COPY_AT, STOPPED, Salt,
                commit_marker, has_lost_second_copy,
            },
            read::read,
        },
        paths::ShardKey,
    },
};

/// The length of a file that has no space for entries.
const MIN_LEN: u64 = (HEADER_LEN + COPY_LEN) as u64;
static PAGE: [u8; 4096] = [0; 4096];
/// The bytes that are erased between two syncs, so that commits never wait for a much larger write-back.
const ERASED_AT_ONCE: usize = 1 << 20;

/// A journal file that can be written.
#[derive(Debug)]
pub(crate) struct JournalFile {
    pub(crate) path: PathBuf,
    file: Arc<dyn File>,
    salt: Salt,
    position: u64,
    /// The synced position that was last recorded in the header.
    progress: u64,
    length: u64,
}

impl JournalFile {
    /// Creates a file that is filled with zeros. A sync costs one device flush after existing blocks were overwritten, but two
    /// after new blocks were allocated.
    pub(crate) fn create(disk: &Disk, path: PathBuf) -> io::Result<Self> {
        let length = disk.sizes.journal_file.clamp(MIN_LEN, MAX_LEN);
        disk.replace(&path, |file| {
            write_zeros(file, length)?;
            // Write the header before the file gets its name, because a file without a header counts as damaged.
            write_new_salt(disk, file, length).map(drop)
        })?;
        Self::reset(disk, path)
    }

    /// Opens a file and invalidates all its entries.
    pub(crate) fn reset(disk: &Disk, path: PathBuf) -> io::Result<Self> {
        let length = disk.machine.info(&path)?.length.clamp(MIN_LEN, MAX_LEN);
        let file = disk.machine.open(&path, Access::Write)?;
        repair_second_copy(&*file)?;
        let salt = write_new_salt(disk, &*file, length)?;
        file.sync()?;
        Ok(Self {
            path,
            file,
            salt,
            position: HEADER_LEN as u64,
            progress: HEADER_LEN as u64,
            length,
        })
    }

    /// Overwrites the invalid entries of an empty file with zeros. Pages that have only zeros are not written, unless
    /// `is_retry` is set: after a failed sync, the page cache may show zeros that the disk lacks.
    pub(crate) fn erase(&self, is_retry: bool) -> io::Result<()> {
        let start = HEADER_LEN as u64;
        let end = self.length - COPY_LEN as u64;
        for from in (0..end).step_by(ERASED_AT_ONCE) {
            let bytes = self
                .file
                .read_at(from, ERASED_AT_ONCE.min((end - from) as usize))?;
            let mut has_written = false;
            for (at, page) in (from..).step_by(PAGE.len()).zip(bytes.chunks(PAGE.len())) {
                let old = page.get(start.saturating_sub(at) as usize..).unwrap_or_default();
                let zeros = &PAGE[..old.len()];
                if old != zeros || (is_retry && !old.is_empty()) {
                    self.file.write_at(at.max(start), &mut [IoSlice::new(zeros)])?;
                    has_written = true;
                }
            }
            if has_written {
                self.file.sync()?;
            }
        }
        Ok(())
    }

    /// The bytes that the entries of the next commit may take.
    pub(crate) const fn capacity(&self) -> u64 {
        self.length
            .saturating_sub(self.position + (SALT_LEN + COPY_LEN) as u64)
    }

    /// Appends an entry for each hard state and each batch, and syncs.
    pub(crate) fn commit(
        &mut self,
        disk: &Disk,
        hard_states: impl Iterator<Item = HardStateEntry>,
        batches: &[FramedBatch],
    ) -> io::Result<()> {
        let mut bytes = commit_marker(self.salt).to_vec();
        let mut is_awaited = !batches.is_empty();
        for hard_state in hard_states {
            is_awaited |= hard_state.is_of_replica();
            let mut body = [0; HARD_STATE_LEN];
            hard_state.encode(&mut &mut body[..]);
            bytes.put_slice(&entry_header(
                self.salt,
                Location::default(),
                frame::of_hard_state(&body),
            ));
            bytes.put_slice(&body);
        }
        self.file.write_at(self.position, &mut [IoSlice::new(&bytes)])?;
        self.position += bytes.len() as u64;
        if !batches.is_empty() {
            write_entries(&*self.file, self.salt, self.position, batches)?;
            self.position += entry_bytes(batches);
        }
        if !is_awaited {
            // Do not count this sync as a group commit. Peers detect a volume that was rolled back by that count, so it must rise
            // only when the broker has promised something.
            return self.file.sync();
        }
        disk.commit(&*self.file, CommitFile::Journal, batches, Duration::ZERO)
    }

    /// Records in the header how far the file is synced, so that damage to the last entries is not mistaken for a torn write. The
    /// next commit syncs the header.
    pub(crate) fn record_progress(&mut self) -> io::Result<()> {
        if self.progress < self.position {
            write_progress(&*self.file, self.salt, self.position)?;
            self.progress = self.position;
        }
        Ok(())
    }

    /// Records in the header that both files are empty, and stay empty until the next start.
    pub(crate) fn record_stop(self) -> io::Result<()> {
        write_progress(&*self.file, self.salt, STOPPED)?;
        self.file.sync()
    }
}

/// Writes one page at a time. The kernel caches larger writes in larger units (folios), which makes every later small commit
/// slower.
fn write_zeros(file: &dyn File, length: u64) -> io::Result<()> {
    for from in (0..length).step_by(PAGE.len()) {
        let bytes = PAGE.len().min((length - from) as usize);
        file.write_at(from, &mut [IoSlice::new(&PAGE[..bytes])])?;
    }
    Ok(())
}

/// Creates a journal file that holds exactly these batches.
pub(crate) fn write_whole(disk: &Disk, path: &Path, batches: &[FramedBatch]) -> io::Result<()> {
    let bytes = entry_bytes(batches);
    disk.replace(path, |file| {
        let salt = write_new_salt(disk, file, MIN_LEN + bytes)?;
        write_entries(file, salt, HEADER_LEN as u64, batches)?;
        write_progress(file, salt, HEADER_LEN as u64 + bytes)
    })
}

/// A crash could otherwise leave a new salt beside a lost second copy of the header, which looks like damage to all entries.
fn repair_second_copy(file: &dyn File) -> io::Result<()> {
    let bytes = file.read_at(0, HEADER_LEN)?;
    if bytes.len() < HEADER_LEN || !has_lost_second_copy(&bytes) {
        return Ok(());
    }
    file.write_at(SECOND_COPY_AT as u64, &mut [IoSlice::new(&bytes[..COPY_LEN])])?;
    file.sync()
}

fn write_new_salt(disk: &Disk, file: &dyn File, length: u64) -> io::Result<Salt> {
    let salt = disk.machine.random().clamp(1, u64::MAX - 1).to_le_bytes();
    file.write_at(0, &mut [IoSlice::new(&header::encode(salt, length))])?;
    let spare = header::encode_copy(salt, length);
    file.write_at(length - COPY_LEN as u64, &mut [IoSlice::new(&spare)])?;
    Ok(salt)
}

fn write_progress(file: &dyn File, salt: Salt, position: u64) -> io::Result<()> {
    let progress = header::encode_progress(salt, position);
    file.write_at(PROGRESS_AT as u64, &mut [IoSlice::new(&progress)])
}

fn write_entries(file: &dyn File, salt: Salt, position: u64, batches: &[FramedBatch]) -> io::Result<()> {
    write_with_headers(file, position, batches, |framed| {
        entry_header(salt, framed.location, framed.frame(None))
    })
}

/// The batches of one segment that the journal has now, sorted by their location.
pub(crate) fn batches_of(disk: &Disk, shard: ShardKey, segment: Offset) -> io::Result<Vec<FramedBatch>> {
    let mut batches = Vec::new();
    for name in FILES {
        let contents = if_found(read(&*disk.machine, &disk.root.join(name), true))?.unwrap_or_default();
        let is_own =
            |entry: &FramedBatch| ShardKey::of(&entry.batch) == shard && entry.location.segment == segment;
        batches.extend(contents.batches.into_iter().filter(is_own));
    }
    batches.sort_by_key(|entry| entry.location);
    Ok(batches)
}
