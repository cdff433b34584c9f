//! Writes the shared file that takes the commits.
//!
//! Each entry repeats the file's random *salt*. Searching for the salt finds the entries after a damaged one. Publishers do not know
//! it, so they cannot make a record look like an entry.

use std::{
    io::{self, ErrorKind, IoSlice},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use crate::{
    base::{
        machine::{Access, File},
        sizes::Sizes,
    },
    files::{disk::Disk, settling::Ends},
    formats::{
        frame::FramedBatch,
        hard_state::HardStateEntry,
        journal::{
            entry::{entry_header, of_hard_state},
            header::{self, CHECKPOINT_AT, HEADER_LEN, PROGRESS_AT, commit_marker},
        },
        segment_header::{BLOCK, ZEROS, padding_after},
        shared::{footer, name::FileName, scan::TAIL, slice::ROW_LEN},
    },
};

/// A new file has this name until its header is synced.
pub(crate) const TEMPORARY: &str = "shared.tmp";
/// The most zeros that a small commit writes ahead.
const ZEROS_AHEAD: u64 = 512 << 10;
/// Commits up to this size count as small for that.
const ZEROS_AFTER: u64 = 16 << 10;

#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) name: FileName,
    file: Arc<dyn File>,
    /// The same file, opened with `O_DIRECT`.
    direct: Option<Arc<dyn File>>,
    /// Where the synced entries end.
    end: u64,
    /// Where the next commit may begin. Padding may lie before it.
    position: u64,
    /// The end that was last recorded in the header.
    progress: u64,
    /// The checkpoint that was last recorded in the header.
    checkpoint: u64,
    next_checkpoint: Option<NextCheckpoint>,
    /// The file has reserved space up to its length.
    length: u64,
    /// The length that no crash takes back.
    synced_length: u64,
    /// The blocks before this position were written at least once.
    written_to: u64,
    /// The bytes of the small commits since the last larger one.
    small_bytes: u64,
    entries: usize,
    footer_bytes: u64,
}

#[derive(Debug)]
struct NextCheckpoint {
    position: u64,
    /// The ends that the logs have to save first, so that each notices the loss of its batches before `position`.
    ends: Ends,
    due_at_tick: u64,
}

impl OpenFile {
    pub(super) fn create(disk: &Disk, name: FileName, room: u64) -> io::Result<Self> {
        let start = HEADER_LEN as u64;
        let length = start + room + footer::EMPTY_LEN + TAIL;
        let path = name.path(&disk.root);
        let created = disk.replace_through(TEMPORARY, &path, |file| {
            file.reserve(0, length)?;
            file.truncate(length)?;
            // A length that the file always exceeds, because it has no fixed one.
            file.write_at(0, &mut [IoSlice::new(&header::encode(name.salt, start))])
        });
        let file = created
            .and_then(|()| disk.machine.open(&path, Access::Write))
            // If the removal fails too, the next start finds an empty file.
            .inspect_err(|_| drop(disk.remove_marked(&path)))?;
        Ok(Self {
            name,
            file,
            direct: None,
            end: start,
            position: start,
            progress: start,
            checkpoint: start,
            next_checkpoint: None,
            length,
            synced_length: length,
            written_to: start,
            small_bytes: 0,
            entries: 0,
            footer_bytes: footer::EMPTY_LEN,
        })
    }

    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// The reserved space that neither entries nor the footer need so far.
    pub(super) const fn room(&self) -> u64 {
        self.length
            .saturating_sub(self.position + self.footer_bytes + TAIL)
    }

    pub(super) const fn is_full(&self, sizes: &Sizes) -> bool {
        let size = if self.name.is_held {
            sizes.held_file
        } else {
            sizes.shared_file
        };
        self.end > HEADER_LEN as u64 && (self.position >= size || self.entries >= sizes.entries)
    }

    /// Reserves space until there is this much room.
    pub(super) fn extend(&mut self, room: u64) -> io::Result<()> {
        let more = room.saturating_sub(self.room());
        if more > 0 {
            self.file.reserve(self.length, more)?;
            self.file.truncate(self.length + more)?;
            self.length += more;
        }
        Ok(())
    }

    pub(super) const fn count_entry(&mut self, begins_slice: bool) {
        self.entries += 1;
        self.footer_bytes += ROW_LEN as u64 + if begins_slice { footer::SLICE_LEN } else { 0 };
    }

    /// Appends an entry for each hard state and each batch, and syncs. The room must suffice, and has `spare` bytes for padding.
    /// Returns where the entry of the first batch begins, and how long the device took.
    pub(super) fn commit(
        &mut self,
        disk: &Disk,
        hard_states: &[HardStateEntry],
        batches: &[FramedBatch],
        spare: u64,
    ) -> io::Result<(u64, Duration)> {
        let salt = self.name.salt;
        let mut first = commit_marker(salt).to_vec();
        first.extend(hard_states.iter().flat_map(|entry| of_hard_state(salt, *entry)));
        let header = |framed: &FramedBatch| entry_header(salt, framed.location, framed.frame(None));
        let headers = Vec::from_iter(batches.iter().map(header));
        let mut parts = vec![IoSlice::new(&first)];
        for (header, framed) in headers.iter().zip(batches) {
            parts.extend([IoSlice::new(header), IoSlice::new(framed.batch.bytes())]);
        }
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        let padding = [self.position, bytes].map(|position| padding_after(position) as u64);
        let is_direct =
            bytes > disk.sizes.small_commit && padding[0] + padding[1] <= spare && !self.name.is_held;
        if self.position + bytes + padding[0] + padding[1] + TAIL > self.synced_length
            && self.synced_length < self.length
        {
            self.sync(&*Arc::clone(&self.file))?;
        }
        let mut began = disk.machine.monotonic_time();
        let start =
            if is_direct && let Some(direct) = self.write_direct(disk, self.position + padding[0], &parts)? {
                self.sync(&*direct)?;
                self.position += padding[0] + bytes + padding[1];
                self.small_bytes = 0;
                self.position - padding[1] - bytes
            } else {
                self.file.write_at(self.position, &mut parts)?;
                self.write_zeros_ahead(bytes)?;
                began = disk.machine.monotonic_time();
                self.sync(&*Arc::clone(&self.file))?;
                self.position += bytes;
                self.position - bytes
            };
        self.end = start + bytes;
        Ok((
            start + first.len() as u64,
            disk.machine.monotonic_time().saturating_sub(began),
        ))
    }

    fn sync(&mut self, file: &dyn File) -> io::Result<()> {
        file.sync().map(|()| self.synced_length = self.length)
    }

    /// Returns the file for the sync, or `None` if the file system refuses `O_DIRECT`.
    fn write_direct(
        &mut self,
        disk: &Disk,
        position: u64,
        parts: &[IoSlice<'_>],
    ) -> io::Result<Option<Arc<dyn File>>> {
        let writer = &disk.journal.direct;
        if writer.is_refused.load(Relaxed) {
            return Ok(None);
        }
        let mut write = || -> io::Result<_> {
            let file = match &mut self.direct {
                Some(file) => file,
                none => none.insert(disk.machine.open(&self.name.path(&disk.root), Access::Direct)?),
            };
            writer.write(&**file, position, parts, disk.sizes.largest_commit)?;
            Ok(Some(Arc::clone(file)))
        };
        write().or_else(|error| {
            if error.kind() != ErrorKind::InvalidInput {
                return Err(error);
            }
            writer.is_refused.store(true, Relaxed);
            tracing::warn!(%error, "the file system refuses O_DIRECT, so large commits go through the page cache");
            Ok(None)
        })
    }

    /// A sync costs one device flush after existing blocks were overwritten, but two after new blocks were written. So a run of small
    /// commits writes the blocks of its successors. It writes one page at a time, because the kernel caches larger writes in larger
    /// units (folios), which makes every later small commit slower.
    fn write_zeros_ahead(&mut self, bytes: u64) -> io::Result<()> {
        self.small_bytes = if bytes <= ZEROS_AFTER {
            self.small_bytes + bytes
        } else {
            0
        };
        let end = self.position + bytes;
        if end <= self.written_to {
            return Ok(());
        }
        self.written_to = end.next_multiple_of(BLOCK as u64);
        let limit = self.length.min(end + ZEROS_AHEAD.min(4 * self.small_bytes));
        while self.written_to + BLOCK as u64 <= limit {
            self.file.write_at(self.written_to, &mut [IoSlice::new(&ZEROS)])?;
            self.written_to += BLOCK as u64;
        }
        Ok(())
    }

    /// Records in the header how far the file is synced, so that damage to the last entries is not mistaken for a torn write. The
    /// next commit syncs the header. An error is ignored: the next tick tries again, and the next commit notices a failed disk.
    pub(super) fn record_progress(&mut self) {
        if self.progress < self.end
            && header::write_position(&*self.file, PROGRESS_AT, self.name.salt, self.end).is_ok()
        {
            self.progress = self.end;
        }
    }

    /// Moves the checkpoint on, so that damage to the entries before it affects only their own logs. After an error, or if a log has not
    /// saved its end, a later tick tries again with a later position.
    pub(super) fn checkpoint(&mut self, disk: &Disk) {
        let index = disk.store.index();
        let (ticks, ends_saved_at) = (index.ticks, index.ends_saved_at());
        drop(index);
        if let Some(NextCheckpoint { position, ends, .. }) =
            self.next_checkpoint.take_if(|next| next.due_at_tick <= ticks)
            && disk.are_saved(&ends).unwrap_or(false)
        {
            let write = |()| header::write_position(&*self.file, CHECKPOINT_AT, self.name.salt, position);
            if disk.hard_states.save(disk).and_then(write).is_ok() {
                self.checkpoint = position;
            }
        }
        if self.checkpoint < self.end {
            self.next_checkpoint.get_or_insert_with(|| NextCheckpoint {
                position: self.end,
                ends: disk.ends_in(self.name),
                due_at_tick: ends_saved_at,
            });
        }
    }

    /// Records where the entries end. Logs go on in the next file, so damage to the last commit must not look like a torn write. An
    /// error is ignored, because the footer will say the same.
    pub(super) fn finish(&mut self) {
        self.record_progress();
        self.file.sync().ok();
    }

    /// Gives the room back, which the next file may need. No commit may have failed. An error is ignored: the footer does that too.
    pub(super) fn trim(&self) {
        self.file.truncate(self.length - self.room()).ok();
    }
}
