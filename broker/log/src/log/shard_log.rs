//! [`ShardLog`]: the log of one shard, as the shard uses it. No method in this file touches the disk or waits for it. The
//! volume's threads do that work, in the submodules.

mod commit;
mod damage;
mod inbox;
mod maintenance;
mod queues;
mod seal;
mod space;
mod spares;
mod stall;
mod truncate;
mod unfinished;
mod unwritten;
mod write_slot;
mod writer;

use std::{
    fmt, io,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_wire::{Batch, Nanos, Offset};

use crate::{
    base::lock,
    files::{
        disk::Disk,
        state_file::{StateFile, put_control_runs},
        trails::Layout,
    },
    formats::{
        control_runs::ControlRuns, frame::FramedBatch, hard_state::HardState, hints::Hint, paths::ShardKey,
    },
    log::{
        commit_order::MAX_IN_FLIGHT,
        commit_size::{CommitSize, QUIET_AFTER},
        listener::LogListener,
        retention::Retention,
        segments::Segments,
    },
};
use inbox::{Inbox, Tasks};
use space::NextSnapshot;
use spares::Spares;
use stall::Stall;
use truncate::PendingTruncation;
use unwritten::Unwritten;
use writer::Writer;

pub use commit::PendingCommit;
pub(crate) use commit::SegmentCommit;
pub use inbox::{BatchKind, ReserveError};
pub(crate) use queues::{HardStateQueue, Job, Queues, Waiting};
pub use space::{LogSize, SnapshotSpace, SpaceHold};
pub use truncate::Truncation;
pub(crate) use write_slot::WriteSlot;

/// The log of one shard.
pub struct ShardLog {
    pub(crate) key: ShardKey,
    pub(crate) disk: Arc<Disk>,
    queues: Arc<Queues>,
    listener: Weak<dyn LogListener>,
    /// Held briefly, and never during a file operation or a call of the listener.
    shared: Mutex<Shared>,
    /// The thread that holds this lock has the log's [`WriteSlot`]. `None` unless the log is open.
    writer: Mutex<Option<Writer>>,
    /// Held by the thread that does the maintenance. It is locked before `writer`.
    maintenance: Mutex<()>,
}

struct Shared {
    /// Never `Full`: that state is derived from `inbox` and `stall`.
    state: ShardState,
    failure: Option<String>,
    stall: Option<Stall>,
    /// The truncation to carry out before the next recovery.
    truncation: Option<PendingTruncation>,
    /// A segment that retention has dropped from `segments`, until the removal of its file is synced.
    removing: Option<Offset>,
    inbox: Inbox,
    /// The offset after the last accepted batch, synced or not.
    accepted_to: Offset,
    segments: Segments,
    spares: Spares,
    unwritten: Unwritten,
    retention: Retention,
    retention_changed_at: Nanos,
    is_sealed: bool,
    is_learner: bool,
    next_snapshot: NextSnapshot,
    /// When the log was queued for its write slot. `None` if it is not queued, and no thread works on that request.
    write_slot_requested_at: Option<Duration>,
    /// When the last commit was confirmed.
    confirmed_at: Option<Duration>,
    is_maintenance_queued: bool,
    /// The number of ticks since the last change that the state file lacks. `None` if the state file is up to date.
    unsaved_for: Option<u32>,
    /// The size of the last summary for the state file.
    summary_bytes: usize,
    /// What the next maintenance writes to the state file.
    to_save: Option<StateFile>,
    /// The state file covers the batches below this offset.
    saved_to: Offset,
}

/// The state of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardState {
    /// The log is being recovered.
    Opening,
    /// The log can be written and read.
    Open,
    /// The log can be read. It can be written again as soon as disk space, file descriptors and memory allow.
    Full,
    /// The log can only be read, because a write or a sync has failed or because it was closed.
    Failed,
    /// The log could not be opened.
    Unreadable,
}

impl ShardState {
    /// Every state.
    pub const ALL: [Self; 5] = [
        Self::Opening,
        Self::Open,
        Self::Full,
        Self::Failed,
        Self::Unreadable,
    ];

    /// The name that users see.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Open => "open",
            Self::Full => "full",
            Self::Failed => "failed",
            Self::Unreadable => "unreadable",
        }
    }
}

/// The status of a log at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its state.
    pub state: ShardState,
    /// Why it has failed or is unreadable.
    pub failure: Option<String>,
    /// If the log is stalled, the error of the operation that it retries: disk space, file descriptors or memory ran out.
    pub stall_reason: Option<String>,
    /// The offsets that are retained and synced.
    pub offsets: Range<Offset>,
    /// The length of its segments in bytes.
    pub bytes: u64,
    /// The number of its spare files, which `bytes` leaves out.
    pub spare_files: usize,
    /// The offsets that recovery or a reader has found damaged.
    pub damaged: Vec<Range<Offset>>,
}

impl Status {
    /// Whether the log was closed cleanly, as when its broker stops or its shard has moved. This is no failure.
    pub fn is_closed(&self) -> bool {
        self.state == ShardState::Failed && self.failure.is_none()
    }
}

/// The permit to append one batch, for which space is reserved. The log is locked until the permit is used or dropped.
pub struct AppendPermit<'a> {
    log: &'a Arc<ShardLog>,
    shared: MutexGuard<'a, Shared>,
    kind: BatchKind,
}

impl AppendPermit<'_> {
    /// Appends the batch that the space was reserved for. It panics unless its offsets follow those of the previous batch.
    pub fn append(mut self, batch: Batch) {
        assert_eq!(
            batch.base_offset(),
            self.shared.accepted_to,
            "a log has neither a hole nor an overlap"
        );
        self.shared.accepted_to = batch.next_offset();
        if self.kind == BatchKind::Snapshot && batch.is_control() {
            self.log.count_part(&mut self.shared, batch.len() as u64);
        }
        self.shared.inbox.push(batch);
        self.log.request_write_slot(self.shared);
    }
}

impl ShardLog {
    pub(crate) fn new(
        key: ShardKey,
        retention: Retention,
        listener: Weak<dyn LogListener>,
        disk: Arc<Disk>,
        queues: Arc<Queues>,
    ) -> Self {
        let shared = Shared {
            state: ShardState::Opening,
            failure: None,
            stall: None,
            truncation: None,
            removing: None,
            inbox: Inbox::default(),
            accepted_to: Offset::ZERO,
            segments: Segments::default(),
            spares: Spares::default(),
            unwritten: Unwritten::new(Arc::clone(&disk.unwritten_bytes)),
            retention,
            retention_changed_at: Nanos(0),
            is_sealed: false,
            is_learner: false,
            next_snapshot: NextSnapshot::default(),
            write_slot_requested_at: None,
            confirmed_at: None,
            is_maintenance_queued: false,
            unsaved_for: None,
            summary_bytes: 0,
            to_save: None,
            saved_to: Offset::ZERO,
        };
        Self {
            key,
            disk,
            queues,
            listener,
            shared: Mutex::new(shared),
            writer: Mutex::default(),
            maintenance: Mutex::default(),
        }
    }

    /// Reserves space for a batch of `length` bytes, so that a full disk refuses the batch and not its write. After a volume snapshot
    /// or a reflink copy the write may still need new blocks, and the log then stalls.
    pub fn reserve(
        self: &Arc<Self>,
        length: usize,
        kind: BatchKind,
    ) -> Result<AppendPermit<'_>, ReserveError> {
        let mut shared = self.shared();
        match shared.state {
            ShardState::Open if shared.is_sealed => return Err(ReserveError::Pending),
            ShardState::Open if shared.stall.is_some() => return Err(ReserveError::Full),
            ShardState::Open | ShardState::Full => {}
            ShardState::Opening => return Err(ReserveError::Pending),
            ShardState::Failed | ShardState::Unreadable => return Err(ReserveError::Failed),
        }
        if let Err(error) = shared.inbox.request_capacity(length, kind) {
            self.request_write_slot(shared);
            return Err(error);
        }
        Ok(AppendPermit {
            log: self,
            shared,
            kind,
        })
    }

    /// Like [`Self::reserve`], for a batch that already has its append time. This begins a new segment if the current one would
    /// span too much time. A replica that catches up gets the batches of many days at once, and retention could not remove the
    /// old ones if they shared a segment with new ones.
    pub fn reserve_for(
        self: &Arc<Self>,
        batch: &Batch,
        kind: BatchKind,
    ) -> Result<AppendPermit<'_>, ReserveError> {
        let AppendPermit { mut shared, .. } = self.reserve(batch.len(), kind)?;
        let span = |first: Nanos| Duration::from_nanos(batch.append_time().0.saturating_sub(first.0));
        if shared
            .inbox
            .first_time
            .is_some_and(|first| shared.retention.closes(span(first)))
        {
            shared.inbox.tasks.close_segment = true;
            shared.inbox.tasks.reserve = true;
            self.request_write_slot(shared);
            return Err(ReserveError::Pending);
        }
        Ok(AppendPermit {
            log: self,
            shared,
            kind,
        })
    }

    /// Queues a hard state to be synced, in no particular order with the queued batches. The log must be open. Returns the serial
    /// number that [`LogListener::hard_state_synced`] will report.
    pub fn save_hard_state(self: &Arc<Self>, hard_state: HardState) -> u64 {
        let (serial, is_first) = self.queues.hard_states.push(self, hard_state);
        if is_first {
            self.queues.journal.push(None);
        }
        serial
    }

    /// The last hard state that was written. The one that a log is opened with is synced.
    pub fn hard_state(&self) -> HardState {
        self.disk.hard_states.of(self.key)
    }

    /// A counter that rises while the volume finishes syncs, however long this log waits for its write slot. It is never 0.
    pub fn volume_progress(&self) -> u64 {
        self.disk.progress.load(Relaxed)
    }

    /// Whether a thread is writing or syncing batches of this log.
    pub fn is_committing(&self) -> bool {
        self.shared().inbox.commits_in_flight > 0
    }

    /// How long ago the log requested its write slot, if a thread has yet to finish the work that needs it.
    pub fn write_slot_time(&self) -> Duration {
        let asked_at = self.shared().write_slot_requested_at;
        asked_at.map_or(Duration::ZERO, |then| {
            self.disk.machine.monotonic_time().saturating_sub(then)
        })
    }

    /// How long the oldest file operation on the volume has been running. Time in a queue does not count.
    pub fn longest_operation(&self) -> Duration {
        self.disk.instrumented.longest_operation()
    }

    /// A learner's records must leave twice the margin of free space, so that they never make the other logs refuse records.
    pub fn set_learner(&self, is_learner: bool) {
        self.shared().is_learner = is_learner;
    }

    /// What the log keeps.
    pub fn retention(&self) -> Retention {
        self.shared().retention
    }

    /// Changes the retention, from the next tick on.
    pub fn set_retention(&self, retention: Retention) {
        let now = self.disk.machine.wall_time();
        let mut shared = self.shared();
        if shared.retention != retention {
            shared.retention_changed_at = now;
        }
        shared.retention = retention;
    }

    /// When the retention has last changed in this process; 0 if it has not.
    pub fn retention_changed_at(&self) -> Nanos {
        self.shared().retention_changed_at
    }

    /// The `state` of [`Self::status`]. This call is cheaper.
    pub fn state(&self) -> ShardState {
        let shared = self.shared();
        let is_full = shared.state == ShardState::Open && (shared.inbox.is_full() || shared.stall.is_some());
        if is_full { ShardState::Full } else { shared.state }
    }

    /// The first offset that retention has not removed.
    pub fn first_offset(&self) -> Offset {
        self.segments(Segments::first_offset)
    }

    /// The offsets from [`Self::first_offset`] on that jumps have skipped, in rising order. They have no records.
    pub fn jumps(&self) -> Vec<Range<Offset>> {
        self.segments(|segments| segments.jumps().to_vec())
    }

    /// Where the control batches begin that lie directly before the segment at `base`, also if retention has removed them. So a reader
    /// has missed no record from there up to `base`. It is `base` itself if no such batch is known.
    pub fn start_of_control_before(&self, base: Offset) -> Offset {
        self.segments(|segments| segments.control_runs().start_before(base))
    }

    /// Adds [`Self::start_of_control_before`] to the summary with which another log begins at `base` (see [`Truncation`]).
    pub fn add_control_before(&self, base: Offset, summary: &mut Vec<u8>) {
        let run = self.start_of_control_before(base)..base;
        put_control_runs(summary, &ControlRuns::new(Some(run), base));
    }

    /// The current status of the log.
    pub fn status(&self) -> Status {
        let state = self.state();
        let shared = self.shared();
        Status {
            state,
            failure: shared.failure.clone(),
            stall_reason: shared.stall.as_ref().map(|stall| stall.error.to_string()),
            offsets: shared.segments.first_offset()..shared.segments.end().offset,
            bytes: shared.segments.bytes(),
            spare_files: shared.spares.count(),
            damaged: shared.segments.damaged().to_vec(),
        }
    }

    /// Calls `inspect` with the segments, and with the synced batches that are not yet written to the last segment's file.
    pub(crate) fn contents<T>(&self, inspect: impl FnOnce(&Segments, &[FramedBatch]) -> T) -> T {
        let shared = self.shared();
        inspect(&shared.segments, shared.unwritten.batches())
    }

    pub(crate) fn segments<T>(&self, inspect: impl FnOnce(&Segments) -> T) -> T {
        inspect(&self.shared().segments)
    }

    /// Keeps hints that a reader has found, unless batches may have moved since it began.
    pub(crate) fn add_hints(&self, layout: Layout, hints: impl Iterator<Item = Hint>) {
        let segments = &mut self.shared().segments;
        if segments.layout == layout {
            hints.for_each(|hint| segments.add_hint(hint));
        }
    }

    /// Records damage that a reader has found. In a failed or stalled log new damage is an error instead, so that no reader skips
    /// those records: the kernel may have dropped pages that the journal will write again.
    pub(crate) fn record_damage(&self, range: Range<Offset>) -> io::Result<()> {
        let mut shared = self.shared();
        if let Some(failure) = &shared.failure
            && !shared.segments.is_damaged(&range)
        {
            return Err(io::Error::other(format!(
                "records are missing since the log has failed ({failure}); restart the broker"
            )));
        }
        if !shared.segments.is_damaged(&range) {
            shared.check_not_waiting()?;
        }
        if shared.segments.record_damage(range.clone()) {
            shared.unsaved_for.get_or_insert(0);
            drop(shared);
            tracing::error!(shard = %self.key, from = range.start.0, to = range.end.0, "records of the log are damaged");
        }
        Ok(())
    }

    /// Queues the log for the thread that can do its pending work, unless it is already queued or being written.
    fn request_write_slot(self: &Arc<Self>, mut shared: MutexGuard<'_, Shared>) {
        let bytes = shared.inbox.journal_bytes();
        let has_tasks = shared.inbox.tasks != Tasks::default();
        let may_work = shared.state == ShardState::Open && !shared.waits_for_retry();
        let is_large = bytes > self.disk.sizes.small_commit;
        // A further commit must be large by itself. Otherwise commits would shrink, and each batch would cost more syncs.
        let may_commit = match shared.inbox.commits_in_flight {
            0 => bytes > 0,
            commits => is_large && commits < MAX_IN_FLIGHT,
        };
        if shared.write_slot_requested_at.is_some() || !may_work || !(may_commit || has_tasks) {
            return;
        }
        let now = self.disk.machine.monotonic_time();
        shared.write_slot_requested_at = Some(now);
        let is_quiet = shared.confirmed_at.is_none_or(|then| now > then + QUIET_AFTER);
        // A large last commit alone must not send a small one of an idle volume through the other queue.
        let expected = bytes.max(shared.inbox.expected_bytes.min(self.disk.sizes.small_commit));
        let needs_space = shared.inbox.tasks.reserve;
        drop(shared);
        if needs_space {
            // A batch that waits for space holds up all later batches of its Kafka connection, also those for other shards.
            self.queues.segments.push_urgent(Arc::clone(self));
        } else if has_tasks || is_large || (!is_quiet && self.commit_size(expected) != CommitSize::Small) {
            self.queues.segments.push(Arc::clone(self));
        } else {
            self.queues.journal.push(Some(Arc::clone(self)));
        }
    }

    fn commit_size(&self, bytes: u64) -> CommitSize {
        CommitSize::of(bytes, &self.disk.sizes, || self.queues.segments.has_backlog())
    }

    /// Called when a thread is done with a log that it took from a queue. Queues the log again if more work is pending.
    pub(crate) fn release_write_slot(self: &Arc<Self>) {
        let mut shared = self.shared();
        shared.write_slot_requested_at = None;
        self.request_write_slot(shared);
    }

    pub(crate) fn notify(&self, callback: impl FnOnce(&dyn LogListener)) {
        if let Some(listener) = self.listener.upgrade() {
            callback(&*listener);
        }
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        lock(&self.shared)
    }
}

impl fmt::Debug for ShardLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShardLog({})", self.key)
    }
}
