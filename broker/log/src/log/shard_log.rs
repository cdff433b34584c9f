//! [`ShardLog`]: the log of one shard, as the shard uses it. No method in this file touches the disk or waits for it. The
//! volume's threads do that work, in the submodules.

mod commit;
mod damage;
mod early_acks;
mod failure;
mod inbox;
mod maintenance;
mod queues;
mod removal;
mod requests;
mod seal;
mod space;
mod stall;
mod sync_interval;
mod truncate;
mod unfinished;

use std::{
    fmt,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_wire::{Batch, Nanos, Offset};

use crate::{
    base::lock,
    files::{
        capacity::cost,
        disk::Disk,
        state_file::{StateFile, put_control_runs},
        trails::Layout,
    },
    formats::{
        control_runs::ControlRuns, hard_state::HardState, hints::Hint, offset_epoch::is_end_of_crash_jump,
        paths::ShardKey,
    },
    log::{listener::LogListener, retention::Retention, segments::Segments},
};
use early_acks::EarlyAcks;
use inbox::Inbox;
use space::NextSnapshot;
use stall::Stall;
use truncate::PendingTruncation;

pub(crate) use commit::commit_queued;
pub use inbox::{BatchKind, ReserveError};
pub(crate) use queues::{Done, Job, Queues, Removed};
pub use space::{LogSize, SnapshotSpace, SpaceHold};
pub use truncate::Truncation;

/// The log of one shard.
pub struct ShardLog {
    pub(crate) key: ShardKey,
    pub(crate) disk: Arc<Disk>,
    queues: Arc<Queues>,
    listener: Weak<dyn LogListener>,
    /// Held briefly, and never during a file operation or a call of the listener.
    shared: Mutex<Shared>,
    /// Held while the end of the log moves and the listener learns of it. So its holder gets a summary that matches the end.
    confirming: Mutex<()>,
    /// Held by the thread that does the maintenance. It is locked before [`Queues::committing`], and that before `confirming`.
    maintenance: Mutex<()>,
}

struct Shared {
    /// Never `Full`: that state is derived from `inbox` and `stall`.
    state: ShardState,
    /// Whether commits are confirmed. That holds from the recovery on, until the log fails, is closed or is truncated.
    is_writable: bool,
    failure: Option<String>,
    stall: Option<Stall>,
    /// The truncation to carry out before the next recovery.
    truncation: Option<PendingTruncation>,
    /// A segment that retention has dropped from `segments`, until its removal is synced.
    removing: Option<Offset>,
    inbox: Inbox,
    /// The offset after the last accepted batch, synced or not.
    accepted_to: Offset,
    early_acks: EarlyAcks,
    segments: Segments,
    retention: Retention,
    retention_changed_at: Nanos,
    is_sealed: bool,
    is_learner: bool,
    next_snapshot: NextSnapshot,
    /// When the log was queued for a commit. `None` if it is not queued, and no commit works on that request.
    commit_requested_at: Option<Duration>,
    is_maintenance_queued: bool,
    /// Whether a batch waits for the log's first segment.
    wants_first_segment: bool,
    /// The number of ticks since the last change that the state file lacks. `None` if the state file is up to date.
    unsaved_for: Option<u32>,
    /// The bytes of the batches that the state file lacks.
    unsaved_bytes: u64,
    /// Whether the next maintenance brings the state file up to date.
    is_save_due: bool,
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
    /// The offsets that are retained and can be read.
    pub offsets: Range<Offset>,
    /// The length of its segments in bytes, with the batches that were acknowledged before their sync.
    pub bytes: u64,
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
    ///
    /// A log with a [sync interval](ShardLog::sync_interval) may return an offset. The caller then treats it as if
    /// [`LogListener::synced_to`] had reported it, before it lets the log call [`LogListener::summary`].
    pub fn append(mut self, batch: Batch) -> Option<Offset> {
        assert_eq!(
            batch.base_offset(),
            self.shared.accepted_to,
            "a log has neither a hole nor an overlap"
        );
        self.shared.accepted_to = batch.next_offset();
        let is_control = batch.is_control();
        if self.kind == BatchKind::Snapshot && is_control {
            self.log.count_part(&mut self.shared, batch.len() as u64);
        }
        let ShardLog { disk, .. } = &**self.log;
        disk.capacity.promise(cost(batch.len()));
        let Shared {
            inbox,
            segments,
            retention,
            ..
        } = &mut *self.shared;
        let closed_bytes = segments.bytes() - segments.end_location().position;
        inbox.push(
            batch,
            retention.segment_bytes(closed_bytes, &disk.sizes),
            |span| retention.closes(span),
        );
        let released = if is_control {
            None
        } else {
            self.log.release_accepted(&mut self.shared)
        };
        self.log.request_or_defer_commit(self.shared);
        released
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
            is_writable: false,
            failure: None,
            stall: None,
            truncation: None,
            removing: None,
            inbox: Inbox::default(),
            accepted_to: Offset::ZERO,
            early_acks: EarlyAcks::default(),
            segments: Segments::default(),
            retention,
            retention_changed_at: Nanos(0),
            is_sealed: false,
            is_learner: false,
            next_snapshot: NextSnapshot::default(),
            commit_requested_at: None,
            is_maintenance_queued: false,
            wants_first_segment: false,
            unsaved_for: None,
            unsaved_bytes: 0,
            is_save_due: false,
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
            confirming: Mutex::default(),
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
        if shared.inbox.is_refused(kind) {
            return Err(ReserveError::Full);
        }
        if shared.segments.last().is_none() {
            shared.wants_first_segment = true;
            drop(shared);
            self.request_maintenance();
            return Err(ReserveError::Pending);
        }
        // Other logs may take the same space until this batch is appended. The commit then reserves the rest, from the margin.
        let (figures, bytes) = (self.disk.capacity.figures(), cost(length));
        if bytes > figures.unpromised() || !self.may_take(&shared, figures, bytes, kind) {
            shared.inbox.request(bytes, kind);
            self.request_commit(shared);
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
            self.queues.commits.push(None);
        }
        serial
    }

    /// The last hard state that was written. The one that a log is opened with is synced.
    pub fn hard_state(&self) -> HardState {
        self.disk.hard_states.of(self.key)
    }

    /// A counter that rises while the volume finishes syncs, however long this log waits for its commit. It is never 0.
    pub fn volume_progress(&self) -> u64 {
        self.disk.progress.load(Relaxed)
    }

    /// Whether a thread is writing or syncing batches of this log.
    pub fn is_committing(&self) -> bool {
        self.shared().inbox.is_committing
    }

    /// How long ago the log requested a commit, if that has yet to finish.
    pub fn commit_time(&self) -> Duration {
        let asked_at = self.shared().commit_requested_at;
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
            offsets: shared.segments.first_offset()..shared.readable_to(),
            bytes: shared.segments.bytes() + shared.early_acks.bytes(),
            damaged: shared.segments.damaged().to_vec(),
        }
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

    /// Records damage that a reader has found.
    pub(crate) fn record_damage(&self, range: Range<Offset>) {
        if is_end_of_crash_jump(range.end) && !self.is_replicated() {
            return;
        }
        let mut shared = self.shared();
        if shared.segments.record_damage(range.clone()) {
            shared.unsaved_for.get_or_insert(0);
            drop(shared);
            tracing::error!(shard = %self.key, from = range.start.0, to = range.end.0, "records of the log are damaged");
        }
    }

    /// Queues the log for a commit if it has work for one, unless it is already queued or being written.
    fn request_commit(self: &Arc<Self>, mut shared: MutexGuard<'_, Shared>) {
        let has_work = shared.inbox.has_batches() || shared.inbox.needs_space;
        let may_work = shared.state == ShardState::Open && !shared.waits_for_retry();
        if has_work && may_work && shared.commit_requested_at.is_none() {
            shared.commit_requested_at = Some(self.disk.machine.monotonic_time());
            drop(shared);
            self.queues.commits.push(Some(Arc::clone(self)));
        }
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
