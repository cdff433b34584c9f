//! Commits to a log's segment. A commit gets its locations under the write slot, is written and synced outside it, and is
//! confirmed under it again. So a second commit can be written while the first waits for its sync.

use std::{
    io,
    sync::{Arc, OnceLock},
};

use felix_wire::Batch;

use super::{ShardLog, WriteSlot};
use crate::{
    base::machine::{Access, File, clone_error, is_resource_exhausted},
    files::disk::{CommitFile, write_at_locations},
    formats::frame::{FramedBatch, SegmentKey},
    log::{
        commit_order::{Decision, Progress},
        commit_size::CommitSize,
    },
};

/// The file operations of one commit. Each runs once, on the first thread that needs its result. Other threads wait for that one.
#[derive(Debug)]
pub(crate) struct SegmentCommit {
    /// Never empty.
    batches: Vec<FramedBatch>,
    key: Option<SegmentKey>,
    /// Whether the commit has its blocks to itself, and is written with `O_DIRECT`.
    is_direct: bool,
    written: OnceLock<io::Result<Arc<dyn File>>>,
    synced: OnceLock<io::Result<()>>,
}

impl SegmentCommit {
    /// Each commit opens the file for itself, because Linux reports a failed write-back once for each open file. With a shared
    /// one, the sync of one commit could take the error that is meant for the other.
    fn open_and_write(&self, log: &ShardLog) -> io::Result<Arc<dyn File>> {
        let base = self.batches[0].location.segment;
        if self.is_direct {
            return log.disk.write_direct(log.key, base, self.key, &self.batches);
        }
        let file = log.disk.open_segment(log.key, base, Access::Write)?;
        write_at_locations(&*file, self.key, &self.batches)?;
        Ok(file)
    }

    fn write(&self, log: &ShardLog) -> io::Result<&dyn File> {
        let written = self.written.get_or_init(|| self.open_and_write(log));
        written.as_deref().map_err(clone_error)
    }

    fn sync(&self, log: &ShardLog) {
        self.synced.get_or_init(|| {
            let began = log.disk.machine.monotonic_time();
            let written = self.write(log);
            // A slow device delays a direct write, not the sync after it.
            let ended = if self.is_direct {
                log.disk.machine.monotonic_time()
            } else {
                began
            };
            let waited = ended.saturating_sub(began);
            written
                .and_then(|file| log.disk.commit(file, CommitFile::Segment, &self.batches, waited))
                // Do not wait for the write slot with this: readers must know at once that the kernel may have dropped pages.
                .inspect_err(|error| log.stall_or_record_failure(error))
        });
    }

    /// Waits for the operation that is running, and prevents further ones.
    pub(super) fn cancel(&self, reason: &io::Error) {
        self.synced.get_or_init(|| Err(clone_error(reason)));
        self.written.get_or_init(|| Err(clone_error(reason)));
    }

    fn error(&self) -> Option<&io::Error> {
        self.synced.get()?.as_ref().err()
    }

    fn progress(&self) -> Progress {
        match self.synced.get() {
            None => Progress::Running,
            Some(Ok(())) => Progress::Synced,
            Some(Err(_)) => Progress::Failed,
        }
    }
}

/// A large commit that has begun. See [`Volume::begin_commit`](crate::Volume::begin_commit).
#[derive(Debug)]
pub struct PendingCommit {
    log: Arc<ShardLog>,
    commit: Arc<SegmentCommit>,
}

impl PendingCommit {
    /// The log that the commit belongs to.
    pub const fn log(&self) -> &Arc<ShardLog> {
        &self.log
    }

    /// Does the next of three steps: the write, the sync, and the confirmation. Returns `None` after the last.
    pub fn step(self) -> Option<Self> {
        if self.commit.synced.get().is_some() {
            let mut write_slot = self.log.write_slot();
            if let Err(error) = write_slot.confirm_synced() {
                write_slot.fail(&error);
            }
            return None;
        }
        // The sync step reports a failed write.
        if self.commit.written.get().is_some() || self.commit.write(&self.log).is_err() {
            self.commit.sync(&self.log);
        }
        Some(self)
    }

    /// Does all remaining steps.
    pub fn finish(mut self) {
        while let Some(rest) = self.step() {
            self = rest;
        }
    }
}

impl WriteSlot<'_> {
    /// Begins a commit of the queued batches, unless there are none or too many commits are in flight.
    pub(super) fn begin_commit(&mut self) -> io::Result<Option<PendingCommit>> {
        self.write_unwritten()?;
        if self.writer()?.in_flight.is_full() {
            return Ok(None);
        }
        let mut shared = self.log.shared();
        let bytes = shared.inbox.journal_bytes();
        let batches = shared.inbox.take_batches();
        drop(shared);
        if batches.is_empty() {
            return Ok(None);
        }
        let is_large = self.log.commit_size(bytes) == CommitSize::Large;
        let is_direct = is_large && self.align(&batches)?;
        let writer = self.writer()?;
        let batches = writer.frame(batches, is_large);
        if is_direct {
            writer.skip_padding();
        }
        let commit = Arc::new(SegmentCommit {
            batches,
            key: writer.key(),
            is_direct,
            written: OnceLock::new(),
            synced: OnceLock::new(),
        });
        writer.in_flight.push(Arc::clone(&commit));
        let log = Arc::clone(self.log);
        Ok(Some(PendingCommit { log, commit }))
    }

    /// Reserves the padding of a direct commit, and moves to the block where it begins. Returns false if the commit has to go
    /// through the page cache instead. That needs no padding, so a full disk never fails an accepted batch.
    fn align(&mut self, batches: &[Batch]) -> io::Result<bool> {
        let log = self.log;
        let writer = self.writer()?;
        let Some(padding) = writer.padding_for(batches) else {
            return Ok(false);
        };
        let is_reserved = log.shared().inbox.take_capacity(padding);
        let mut align = || {
            let has_space =
                is_reserved || (log.disk.has_space_for(padding)? && writer.reserve(&log.disk, padding)?);
            if has_space {
                writer.pad(&log.disk)?;
            }
            io::Result::Ok(has_space)
        };
        // If the disk has failed, the commit notices that itself.
        Ok(align().unwrap_or(false))
    }

    /// Writes all accepted batches to the segment. Afterwards they are confirmed, and no commit is in flight.
    pub(super) fn commit_to_segment(&mut self) -> io::Result<()> {
        self.finish_commits()?;
        self.begin_commit()?;
        self.finish_commits()
    }

    /// Waits until no commit is in flight.
    pub(super) fn finish_commits(&mut self) -> io::Result<()> {
        let log = self.log;
        while let Some(oldest) = self.writer()?.in_flight.oldest() {
            oldest.sync(log);
            self.confirm_synced()?;
        }
        Ok(())
    }

    /// Confirms the commits that are synced, in their order. If one has failed, the batches of all others are put back with its own.
    fn confirm_synced(&mut self) -> io::Result<()> {
        while let Some(writer) = &mut *self.writer {
            match writer.in_flight.decide(|commit| commit.progress()) {
                Decision::Wait => break,
                Decision::Confirm(commit) => self.confirm(&commit.batches, CommitFile::Segment),
                Decision::Fail(commits) => return Err(self.abandon(&commits)),
            }
        }
        Ok(())
    }

    /// Returns the worst error of the commits.
    fn abandon(&mut self, commits: &[Arc<SegmentCommit>]) -> io::Error {
        let worst_error = || {
            let errors = commits.iter().filter_map(|commit| commit.error());
            let worst = errors.min_by_key(|error| is_resource_exhausted(error));
            worst.map_or_else(|| io::Error::other("a commit has failed"), clone_error)
        };
        let reason = worst_error();
        commits.iter().for_each(|commit| commit.cancel(&reason));
        let batches = commits.iter().flat_map(|commit| commit.batches.iter().cloned());
        self.put_back(&batches.collect::<Vec<_>>());
        // A commit that was still running may have ended with a worse error.
        worst_error()
    }

    /// Drops the writer, after which nothing of it reaches the file any more. Returns whether there was one.
    pub(super) fn close_writer(&mut self) -> bool {
        let Some(mut writer) = self.writer.take() else {
            return false;
        };
        for commit in writer.in_flight.take_all() {
            commit.cancel(&io::Error::other("the log is closed"));
        }
        true
    }
}
