//! The files of one replica in the sink. They load the disk as the broker's log does: large group commits are appended to segments, and
//! small ones overwrite the blocks of a journal. The sizes are the broker's.

use std::fs::File;
use std::io::{self, IoSlice, Seek, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::stream::RETAINED_BYTES_PER_REPLICA;

const SMALL_COMMIT_BYTES: u64 = 64 << 10;
const JOURNAL_BYTES: u64 = 16 << 20;
const SEGMENT_BYTES: u64 = 64 << 20;
const SEGMENTS_KEPT: u64 = RETAINED_BYTES_PER_REPLICA / SEGMENT_BYTES;

pub(super) struct Files {
    directory: PathBuf,
    journal: File,
    journal_position: u64,
    segment: File,
    segment_number: u64,
    segment_length: u64,
}

impl Files {
    pub(super) fn create(directory: &Path) -> io::Result<Self> {
        const PAGE: [u8; 4096] = [0; 4096];
        std::fs::create_dir_all(directory)?;
        let mut journal = File::create(directory.join("journal"))?;
        // The kernel caches larger writes in larger units, which would make each small group commit more expensive.
        for _ in 0..JOURNAL_BYTES / PAGE.len() as u64 {
            journal.write_all(&PAGE)?;
        }
        journal.sync_all()?;
        journal.rewind()?;
        Ok(Self {
            directory: directory.into(),
            journal,
            journal_position: 0,
            segment: create_segment(directory, 0)?,
            segment_number: 0,
            segment_length: 0,
        })
    }

    /// Writes the batches and syncs once.
    pub(super) fn commit(&mut self, batches: &[Bytes]) -> io::Result<()> {
        let file = self.make_room(batches.iter().map(|batch| batch.len() as u64).sum())?;
        let mut parts: Vec<_> = batches.iter().map(|batch| IoSlice::new(batch)).collect();
        let mut rest = parts.as_mut_slice();
        while !rest.is_empty() {
            match file.write_vectored(rest)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        file.sync_data()
    }

    /// Returns the file that takes a commit of this size, at the position for it.
    fn make_room(&mut self, bytes: u64) -> io::Result<&mut File> {
        if bytes <= SMALL_COMMIT_BYTES {
            if self.journal_position + bytes > JOURNAL_BYTES {
                self.journal.rewind()?;
                self.journal_position = 0;
            }
            self.journal_position += bytes;
            return Ok(&mut self.journal);
        }
        if self.segment_length + bytes > SEGMENT_BYTES {
            self.segment_number += 1;
            self.segment = create_segment(&self.directory, self.segment_number)?;
            self.segment_length = 0;
            if let Some(oldest) = self.segment_number.checked_sub(SEGMENTS_KEPT + 1) {
                let path = segment_path(&self.directory, oldest);
                // A broker's commits do not wait for retention either.
                std::thread::spawn(move || std::fs::remove_file(path));
            }
        }
        self.segment_length += bytes;
        Ok(&mut self.segment)
    }
}

fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number}.log"))
}

fn create_segment(directory: &Path, number: u64) -> io::Result<File> {
    let file = File::create(segment_path(directory, number))?;
    // Not every file system can reserve space, and the sink works without.
    #[cfg(target_os = "linux")]
    rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, SEGMENT_BYTES).ok();
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_commits_are_appended_and_small_ones_go_round_in_the_journal() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = Files::create(folder.path()).unwrap();
        let batch = |byte| Bytes::from(vec![byte; SMALL_COMMIT_BYTES as usize]);
        files.commit(&[batch(1), batch(2)]).unwrap();
        files.commit(&[batch(3)]).unwrap();
        files.journal_position = JOURNAL_BYTES;
        files.commit(&[batch(4)]).unwrap();
        files.commit(&[batch(5), batch(6)]).unwrap();
        let read = |name| std::fs::read(folder.path().join(name)).unwrap();
        assert!(read("0.log") == [1, 2, 5, 6].map(batch).concat());
        let journal = read("journal");
        assert!(journal.starts_with(&[4, 0].map(batch).concat()));
        assert_eq!(journal.len() as u64, JOURNAL_BYTES);
    }

    #[test]
    fn the_oldest_segment_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let mut files = Files::create(folder.path()).unwrap();
        (files.segment_number, files.segment_length) = (SEGMENTS_KEPT, SEGMENT_BYTES);
        files.make_room(SMALL_COMMIT_BYTES + 1).unwrap();
        let began = std::time::Instant::now();
        while segment_path(folder.path(), 0).exists() {
            assert!(began.elapsed() < crate::acks::ACK_TIMEOUT);
            std::thread::yield_now();
        }
    }
}
