//! The write slot of a log, which one thread holds at a time, and the work that needs it: commits, reserving space, and beginning
//! new segments.

use std::{
    io, mem,
    sync::{Arc, MutexGuard, atomic::Ordering::Relaxed},
};

use super::{BatchKind, PendingCommit, ShardLog, ShardState};
use crate::{
    base::{lock, machine::is_resource_exhausted},
    files::disk::CommitFile,
    formats::{end::End, frame::FramedBatch},
    log::{
        commit_size::CommitSize,
        retention::{Age, ClockReading},
        shard_log::writer::Writer,
    },
};

/// The exclusive right to write a log, apart from the commits that are in flight.
pub(crate) struct WriteSlot<'a> {
    pub(crate) log: &'a Arc<ShardLog>,
    pub(super) writer: MutexGuard<'a, Option<Writer>>,
}

impl ShardLog {
    /// Waits until no other thread writes the log.
    pub(crate) fn write_slot(self: &Arc<Self>) -> WriteSlot<'_> {
        WriteSlot {
            log: self,
            writer: lock(&self.writer),
        }
    }

    /// Like [`WriteSlot::fail`], for a caller that does not hold the write slot.
    pub(crate) fn fail(self: &Arc<Self>, error: &io::Error) {
        if is_resource_exhausted(error) {
            return self.stall(error, None);
        }
        // Record the failure first, so that other threads stop taking the write slot of a busy log while this one waits for it.
        self.record_failure(error);
        self.write_slot().end_writing();
    }

    /// The part of [`Self::fail`] that needs no write slot.
    pub(super) fn stall_or_record_failure(&self, error: &io::Error) {
        if is_resource_exhausted(error) {
            self.stall(error, None);
        } else {
            self.record_failure(error);
        }
    }

    fn record_failure(&self, error: &io::Error) {
        let mut shared = self.shared();
        let (state, message) = match shared.state {
            ShardState::Opening => (
                ShardState::Unreadable,
                "the log cannot be opened, so its shard is not served",
            ),
            ShardState::Open | ShardState::Full => (
                ShardState::Failed,
                "the log has failed, so its shard takes no records until the broker restarts",
            ),
            ShardState::Failed | ShardState::Unreadable => return,
        };
        shared.state = state;
        shared.failure = Some(error.to_string());
        shared.stall = None;
        drop(shared);
        tracing::error!(shard = %self.key, %error, "{message}");
    }
}

impl WriteSlot<'_> {
    /// Does all pending work, except that a small commit is left to the journal. A larger one is only begun: the caller
    /// finishes it after it has released the write slot.
    pub(crate) fn work(&mut self) -> Option<PendingCommit> {
        if self.log.shared().waits_for_retry() {
            return None;
        }
        let commit = self.try_work().inspect_err(|error| self.fail(error)).ok()?;
        self.log.end_stall();
        commit
    }

    fn try_work(&mut self) -> io::Result<Option<PendingCommit>> {
        let tasks = mem::take(&mut self.log.shared().inbox.tasks);
        let has_batches = self.waiting_bytes() > 0
            || self.log.is_committing()
            || self.log.segments(|segments| segments.end_location().position > 0);
        if tasks.close_segment && has_batches {
            self.begin_segment()?;
        }
        if tasks.trim && self.log.shared().spares.has_old_contents {
            self.trim()?;
        }
        if tasks.reserve {
            self.serve_requests()?;
        }
        if tasks.sync_segment {
            self.commit_to_segment()?;
        }
        if tasks.save {
            self.finish_commits()?;
            self.write_unwritten()?;
            self.prepare_state_file();
        }
        let bytes = self.waiting_bytes();
        let is_for_segment = if self.log.is_committing() {
            bytes > self.log.disk.sizes.small_commit
        } else {
            self.log.commit_size(bytes) != CommitSize::Small
        };
        if is_for_segment {
            return self.begin_commit();
        }
        // The commit has stayed small, so the log must go to the journal next, and not wait here again.
        self.log.shared().inbox.expected_bytes = 0;
        Ok(None)
    }

    /// The space that the queued batches would need in the journal.
    fn waiting_bytes(&self) -> u64 {
        self.log.shared().inbox.journal_bytes()
    }

    /// Makes the next commit go to the segment, however small it is.
    pub(crate) fn avoid_journal(&self) {
        self.log.shared().inbox.tasks.sync_segment = true;
    }

    /// Takes the queued batches, if they need at most `capacity` bytes of the journal, and would overtake no commit.
    pub(crate) fn take_for_journal(&mut self, capacity: u64) -> io::Result<Vec<FramedBatch>> {
        let log = self.log;
        let mut shared = log.shared();
        let fits = (1..=capacity).contains(&shared.inbox.journal_bytes());
        if !fits || shared.waits_for_retry() || shared.inbox.commits_in_flight > 0 {
            return Ok(Vec::new());
        }
        let batches = shared.inbox.take_batches();
        drop(shared);
        Ok(self.writer()?.frame(batches, false))
    }

    /// Writes the batches that only the journal has to the segment, if that is due.
    pub(crate) fn follow_journal(&mut self) {
        let is_due = self.log.shared().unwritten.are_due(&self.log.disk.sizes);
        if is_due && let Err(error) = self.write_unwritten() {
            self.fail(&error);
        }
    }

    pub(super) fn write_unwritten(&mut self) -> io::Result<()> {
        let log = self.log;
        // Clone the list, because readers must find the batches in memory until the file has them.
        let batches = log.shared().unwritten.batches().to_vec();
        if !batches.is_empty() {
            self.writer()?.write(&log.disk, &batches)?;
            log.shared().unwritten.clear();
        }
        Ok(())
    }

    /// Queues the batches of a failed commit again. A later commit rewrites them at the same locations.
    pub(crate) fn put_back(&mut self, taken: &[FramedBatch]) {
        if let Some(writer) = &mut *self.writer {
            writer.put_back(taken);
            self.log.shared().inbox.put_back(taken);
        }
    }

    /// Records that the batches of a commit are synced in `file`, and notifies the listener.
    pub(crate) fn confirm(&self, written: &[FramedBatch], file: CommitFile) {
        let (Some(first), Some(last)) = (written.first(), written.last()) else {
            return;
        };
        let end = End::after(&last.batch, last.index);
        let now = ClockReading::now(&*self.log.disk.machine);
        let is_replicated = self.log.is_replicated();
        let mut shared = self.log.shared();
        assert_eq!(
            first.batch.base_offset(),
            shared.segments.end().offset,
            "commits are confirmed in the order of their offsets"
        );
        let ages = [first, last].map(|framed| {
            if is_replicated {
                shared
                    .segments
                    .opened
                    .age_of_replicated(framed.batch.append_time(), now)
            } else {
                Age::zero(now.monotonic)
            }
        });
        // Update the segments before the listener is notified: readers must find the batches in the log before the ring may drop
        // them.
        shared.segments.extend(written, ages);
        if file == CommitFile::Journal {
            shared.unwritten.extend(written);
        }
        shared.inbox.commits_in_flight -= 1;
        shared.confirmed_at = Some(now.monotonic);
        shared.unsaved_for = Some(0);
        self.log.request_write_slot(shared);
        self.log.notify(|listener| listener.synced_to(end.offset));
    }

    fn serve_requests(&mut self) -> io::Result<()> {
        for kind in BatchKind::ALL {
            let bytes = self.log.shared().inbox.requested(kind);
            if bytes > 0 {
                let is_granted = self.ensure_capacity(bytes, kind)?;
                self.log.shared().inbox.resolve_request(kind, is_granted);
            }
        }
        let is_full = self.log.shared().inbox.is_full();
        if is_full {
            self.log.disk.refusals.fetch_add(1, Relaxed);
        } else {
            self.reserve_ahead()?;
        }
        self.log.notify(|listener| listener.capacity_changed());
        Ok(())
    }

    /// Reserves space for `bytes`, in a new segment if they do not fit into the current one. Returns whether the disk had the
    /// space.
    fn ensure_capacity(&mut self, bytes: u64, kind: BatchKind) -> io::Result<bool> {
        let mut capacity = self.log.shared().inbox.capacity;
        if capacity >= bytes {
            // This space may have been reserved for another kind, which has not come back for it.
            let was_refused = self.log.shared().inbox.is_refused(kind);
            return Ok(!was_refused || self.log.has_space_for(0, kind)?);
        }
        let used = self.writer()?.reserved() - capacity;
        if self.writer()?.needs_segment() || (used > 0 && used + bytes > self.segment_bytes()) {
            if !self.begin_segment()? {
                return Ok(false);
            }
            capacity = 0;
        }
        self.reserve(bytes - capacity, kind)
    }

    fn reserve_ahead(&mut self) -> io::Result<()> {
        let sizes = &self.log.disk.sizes;
        let step =
            (2 * self.log.shared().inbox.step).clamp(sizes.smallest_reservation, sizes.largest_reservation);
        let bytes = step.min(self.segment_bytes().saturating_sub(self.writer()?.reserved()));
        if bytes > 0 && !self.writer()?.needs_segment() {
            let is_reserved = self.reserve(bytes, BatchKind::Records)?;
            let inbox = &mut self.log.shared().inbox;
            inbox.step = if is_reserved { step } else { 0 };
            inbox.low_capacity = inbox.step / 2;
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: u64, kind: BatchKind) -> io::Result<bool> {
        let log = self.log;
        let is_reserved = log.has_space_for(bytes, kind)? && self.writer()?.reserve(&log.disk, bytes)?;
        if is_reserved {
            log.shared().inbox.capacity += bytes;
        }
        Ok(is_reserved)
    }

    fn segment_bytes(&self) -> u64 {
        let shared = self.log.shared();
        let closed_bytes = shared.segments.bytes() - shared.segments.end_location().position;
        shared.retention.segment_bytes(closed_bytes, &self.log.disk.sizes)
    }

    /// Syncs all accepted batches, and truncates the segment's file after them.
    pub(super) fn trim(&mut self) -> io::Result<()> {
        let log = self.log;
        // No batch is accepted from here on, so after the commit the whole segment is synced.
        log.shared().inbox.capacity = 0;
        self.commit_to_segment()?;
        let end = log.segments(|segments| segments.end_location().position);
        self.writer()?.trim(&log.disk, end)?;
        log.shared().spares.has_old_contents = false;
        Ok(())
    }

    /// Closes the current segment and begins a new one. Returns whether the disk had space for that.
    fn begin_segment(&mut self) -> io::Result<bool> {
        let log = self.log;
        log.shared().inbox.end_segment();
        self.trim()?;
        let base = log.segments(|segments| segments.end().offset);
        let writer = self.writer()?;
        let is_direct = writer.wants_direct_segment(&log.disk) && log.disk.direct.request();
        let spare = is_direct.then(|| log.shared().spares.take()).flatten();
        if !writer.begin_segment(&log.disk, base, is_direct, spare)? {
            return Ok(false);
        }
        let is_first = log.segments(|segments| segments.last().is_none());
        let now = log.disk.machine.monotonic_time();
        let mut shared = log.shared();
        shared.segments.begin_segment(now);
        shared.spares.direct_since = writer.key().map(|_| now);
        shared.spares.has_old_contents = writer.key().and(spare).is_some();
        drop(shared);
        if base.0 > 0 {
            self.prepare_state_file();
        }
        if is_first {
            log.disk.mark_first(log.key, base)?;
        }
        Ok(true)
    }

    /// Collects the contents of the next state file. Commits are confirmed only under the write slot, so the listener's
    /// summary matches the end of the log.
    pub(super) fn prepare_state_file(&self) {
        self.log.notify(|listener| {
            // Keep a state that still waits for its Raft commit. Under steady load the newest state is never committed, so
            // replacing it would mean that none is ever written.
            if listener.is_replicated() && self.log.shared().to_save.is_some() {
                return;
            }
            let summary = listener.summary();
            let mut shared = self.log.shared();
            shared.summary_bytes = summary.len();
            shared.to_save = Some(shared.segments.state(summary));
            shared.unsaved_for = None;
        });
        self.log.request_maintenance();
    }

    /// Stalls the log if a resource ran out. Any other error ends all writing, because the disk cannot be trusted.
    pub(crate) fn fail(&mut self, error: &io::Error) {
        if is_resource_exhausted(error) {
            return self.log.stall(error, None);
        }
        self.log.record_failure(error);
        self.end_writing();
    }

    pub(super) fn end_writing(&mut self) {
        self.close_writer();
        self.log.shared().inbox.drop_batches();
        self.log.disk.close_last_segment(self.log.key);
        self.log.notify(|listener| listener.failed());
        // If the removal fails, the next start tries again.
        self.log.remove_spares(|_| true).ok();
    }

    pub(super) fn writer(&mut self) -> io::Result<&mut Writer> {
        self.writer
            .as_mut()
            .ok_or_else(|| io::Error::other("the log is closed"))
    }
}
