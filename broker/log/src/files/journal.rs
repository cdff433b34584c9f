//! The *journal*: the sequence of shared files to which all batches and hard states of a volume are written, with one write and one
//! sync for each commit. This module has the file that is open.

mod direct;
mod held;
mod open_file;

use std::{
    io,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use crate::{
    base::{fair_mutex::FairMutex, machine::is_out_of_space},
    files::{disk::Disk, index::SharedFile},
    formats::{
        frame::FramedBatch,
        hard_state::HardStateEntry,
        journal::{
            entry::{ENTRY_HEADER_LEN, HARD_STATE_ENTRY_LEN},
            header::new_salt,
        },
        segment_header::BLOCK,
        shared::name::FileName,
    },
};
use direct::DirectWriter;
use open_file::OpenFile;
pub(crate) use open_file::TEMPORARY;

/// A group commit: batches that were made durable with one sync. It is reported to the observer of the volume, for metrics.
#[derive(Clone, Copy, Debug)]
pub struct GroupCommit {
    /// The number of batches.
    pub batches: u64,
    /// Their length in bytes.
    pub bytes: u64,
    /// How long the sync took, and a write with `O_DIRECT` before it.
    pub sync_time: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// Held during a commit.
    open: FairMutex<Option<OpenFile>>,
    pub(crate) direct: DirectWriter,
    /// The number of the newest file.
    pub(crate) last_number: AtomicU64,
    /// Until this is set, release 0.7.0 must be able to open the volume.
    pub(crate) is_finalized: AtomicBool,
    /// Whether the files of the previous process are in the index. No file is created before that.
    pub(crate) has_started: AtomicBool,
    /// See [`LOST_RECORDS`](crate::formats::markers::LOST_RECORDS).
    pub(crate) has_lost_records: AtomicBool,
    pub(crate) is_progress_due: AtomicBool,
}

impl Disk {
    /// Makes sure that further batches with a [cost](super::capacity::cost) of `bytes` have reserved space. Returns false if the disk is
    /// too full for that.
    pub(crate) fn reserve(&self, bytes: u64) -> io::Result<bool> {
        let wanted = self.capacity.figures().promised + bytes;
        match self.make_room(&mut self.journal.open.lock(), wanted) {
            Err(error) if is_out_of_space(&error) => Ok(false),
            reserved => reserved.map(|_| true),
        }
    }

    /// Writes and syncs one commit. After a failure the next commit goes to a new file, because no entry may follow entries that are
    /// perhaps lost.
    pub(crate) fn commit(&self, hard_states: &[HardStateEntry], batches: &[FramedBatch]) -> io::Result<()> {
        let costs = batches
            .iter()
            .map(|framed| super::capacity::cost(framed.batch.len()));
        let hard_state_bytes = (hard_states.len() * (HARD_STATE_ENTRY_LEN + size_of::<u64>())) as u64;
        let needed = costs.sum::<u64>() + hard_state_bytes;
        let mut open = self.journal.open.lock();
        // Hard states and padding should not take the space of batches that are still queued.
        let wanted = needed.max(self.capacity.figures().promised + hard_state_bytes);
        self.make_room(&mut open, wanted).ok();
        let file = self.make_room(&mut open, needed)?;
        let spare = file.room().saturating_sub(wanted);
        let (mut entry_at, sync_time) = match file.commit(self, hard_states, batches, spare) {
            Ok(written) => written,
            Err(error) => {
                self.take_file(&mut open, true);
                return Err(error);
            }
        };
        let mut index = self.store.index();
        index.change(file.name.number, |file| file.note_hard_states(hard_states));
        for framed in batches {
            file.count_entry(index.add(file.name.number, framed, entry_at));
            entry_at += (ENTRY_HEADER_LEN + framed.batch.len()) as u64;
        }
        drop(index);
        self.capacity.set_open_file(file.end(), file.room());
        self.hard_states.merge(hard_states.iter().copied());
        // Peers detect a volume that was rolled back by the number of commits, so it must rise only when the broker has promised
        // something.
        if !batches.is_empty() || hard_states.iter().any(HardStateEntry::is_of_replica) {
            self.report_commit(GroupCommit {
                batches: batches.len() as u64,
                bytes: batches.iter().map(|framed| framed.batch.len() as u64).sum(),
                sync_time,
            });
        }
        Ok(())
    }

    /// The work between two commits. Returns whether it has closed the file.
    pub(crate) fn tend_open_file(&self) -> bool {
        let mut open = self.journal.open.lock();
        let is_progress_due = self.journal.is_progress_due.swap(false, Relaxed);
        let Some(file) = &mut *open else { return false };
        if is_progress_due {
            file.record_progress();
            file.checkpoint(self);
        }
        let is_outdated = file.name.is_held && !self.is_held();
        let closes = is_outdated || file.is_full(&self.sizes);
        if closes {
            self.close_file(&mut open);
        }
        closes
    }

    /// Closes the open file, if there is one. Returns the number of the newest file.
    pub(crate) fn close_open_file(&self) -> u64 {
        let mut open = self.journal.open.lock();
        self.close_file(&mut open);
        self.journal.last_number.load(Relaxed)
    }

    fn close_file(&self, open: &mut Option<OpenFile>) {
        if let Some(file) = open {
            file.trim();
        }
        self.take_file(open, false);
    }

    /// Leaves the open file to the settling.
    fn take_file(&self, open: &mut Option<OpenFile>, has_failed: bool) {
        let Some(mut file) = open.take() else { return };
        file.finish();
        self.capacity.set_open_file(0, 0);
        let mut index = self.store.index();
        let mark_late_at = index.ends_saved_at();
        index.change(file.name.number, |closed| {
            // A scan would take a footer in the padding before a failed commit for a hole.
            let unit = if has_failed { BLOCK as u64 } else { 1 };
            closed.close(file.end().next_multiple_of(unit), &self.sizes);
            if has_failed {
                closed.note_unlisted();
            }
            closed.mark_late_at = Some(mark_late_at);
        });
    }

    /// Returns the open file, with at least this much room.
    fn make_room<'a>(&self, open: &'a mut Option<OpenFile>, room: u64) -> io::Result<&'a mut OpenFile> {
        let file = match open {
            Some(file) => file,
            None => open.insert(self.create_file(room)?),
        };
        let extended = file.extend(room);
        self.capacity.set_open_file(file.end(), file.room());
        extended.map(|()| file)
    }

    fn create_file(&self, room: u64) -> io::Result<OpenFile> {
        if !self.journal.has_started.load(Relaxed) {
            return Err(io::Error::other("the journal has not been read"));
        }
        let name = FileName {
            number: self.journal.last_number.fetch_add(1, Relaxed) + 1,
            salt: new_salt(self.machine.random()),
            is_held: self.is_held(),
        };
        let file = OpenFile::create(self, name, room)?;
        self.store.index().insert(SharedFile::new(name, Vec::new()));
        Ok(file)
    }
}
