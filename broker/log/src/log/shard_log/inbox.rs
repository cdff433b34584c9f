//! The pending work of a log, for the next thread that gets its write slot: batches, requests for space, and other tasks.

use felix_wire::{Batch, Nanos};

use crate::formats::{
    frame::{FRAME_LEN, FramedBatch},
    journal::entry::{ENTRY_HEADER_LEN, entry_bytes},
};

/// The kind of batch that space is reserved for. It decides how much of the margin of free space may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// A publisher's batch. It may use neither the margin nor the space that is kept for compaction.
    Records,
    /// A control batch, which the broker writes itself. It may use the whole margin.
    Control,
    /// A publisher's batch that the leader has already accepted. It may use half of the margin.
    Replicated,
    /// A publisher's batch that only deletes keys of a compacted log. It may use half of the margin.
    Deletions,
    /// A part of a snapshot, or deletions that the leader has already accepted. It may use most of the margin.
    Snapshot,
}

impl BatchKind {
    pub(super) const ALL: [Self; 5] = [
        Self::Records,
        Self::Control,
        Self::Replicated,
        Self::Deletions,
        Self::Snapshot,
    ];
}

/// Why a log does not accept a batch now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReserveError {
    /// Space is being reserved. Try again after [`LogListener::capacity_changed`](crate::LogListener::capacity_changed).
    Pending,
    /// The disk is full, or the log has stalled because another resource ran out. The log retries at each tick.
    Full,
    /// The log accepts no more batches.
    Failed,
}

#[derive(Clone, Copy, Debug, Default)]
struct Request {
    /// The size of the largest batch that did not fit into the reserved space.
    bytes: u64,
    is_refused: bool,
}

/// What the holder of the write slot has to do besides a small commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tasks {
    pub(super) reserve: bool,
    pub(super) close_segment: bool,
    /// The old contents of a recycled file are due to be removed.
    pub(super) trim: bool,
    pub(super) save: bool,
    /// The journal is full, so the next commit is synced in its segment.
    pub(super) sync_segment: bool,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    batches: Vec<Batch>,
    /// The space that the batches would need in the journal.
    journal_bytes: u64,
    /// The size that the next commit is expected to reach while it waits for a thread: that of the last one.
    pub(super) expected_bytes: u64,
    /// Bytes that are reserved in the segment and not yet given to a batch.
    pub(super) capacity: u64,
    /// More space is reserved when `capacity` falls below this, so that publishers need not wait for it.
    pub(super) low_capacity: u64,
    /// The size in bytes of the last reservation ahead. It doubles while the shard is busy.
    pub(super) step: u64,
    /// The append time of the first batch that was accepted for the current segment.
    pub(super) first_time: Option<Nanos>,
    /// The number of commits that have taken batches from the inbox, and are not yet confirmed.
    pub(super) commits_in_flight: usize,
    requests: [Request; BatchKind::ALL.len()],
    pub(super) tasks: Tasks,
}

impl Inbox {
    /// Checks that a batch of `length` bytes fits into the reserved space, and requests more space if it does not.
    pub(super) fn request_capacity(&mut self, length: usize, kind: BatchKind) -> Result<(), ReserveError> {
        let bytes = (FRAME_LEN + length) as u64;
        let request = &mut self.requests[kind as usize];
        if request.is_refused {
            return Err(ReserveError::Full);
        }
        if bytes <= self.capacity {
            return Ok(());
        }
        request.bytes = request.bytes.max(bytes);
        self.tasks.reserve = true;
        Err(ReserveError::Pending)
    }

    pub(super) fn push(&mut self, batch: Batch) {
        let fits = self.take_capacity((FRAME_LEN + batch.len()) as u64);
        assert!(fits, "space is reserved before a batch is accepted");
        self.journal_bytes += (ENTRY_HEADER_LEN + batch.len()) as u64;
        self.first_time.get_or_insert_with(|| batch.append_time());
        self.batches.push(batch);
    }

    /// Takes `bytes` of the reserved space, and returns whether there were that many.
    pub(super) const fn take_capacity(&mut self, bytes: u64) -> bool {
        let Some(left) = self.capacity.checked_sub(bytes) else {
            return false;
        };
        self.capacity = left;
        if left < self.low_capacity {
            self.low_capacity = 0;
            self.tasks.reserve = true;
        }
        true
    }

    /// Accepts no more batches for the current segment.
    pub(super) const fn end_segment(&mut self) {
        self.capacity = 0;
        self.first_time = None;
    }

    pub(super) const fn journal_bytes(&self) -> u64 {
        self.journal_bytes
    }

    pub(super) fn take_batches(&mut self) -> Vec<Batch> {
        self.expected_bytes = std::mem::take(&mut self.journal_bytes);
        self.commits_in_flight += usize::from(!self.batches.is_empty());
        std::mem::take(&mut self.batches)
    }

    /// Puts the batches of all commits in flight back, before those that are queued.
    pub(super) fn put_back(&mut self, taken: &[FramedBatch]) {
        self.journal_bytes += entry_bytes(taken);
        self.commits_in_flight = 0;
        self.batches
            .splice(..0, taken.iter().map(|framed| framed.batch.clone()));
    }

    /// Forgets the batches and the reserved space of a log that writes no more.
    pub(super) fn drop_batches(&mut self) {
        self.batches = Vec::new();
        self.capacity = 0;
        self.journal_bytes = 0;
        self.commits_in_flight = 0;
    }

    pub(super) const fn requested(&self, kind: BatchKind) -> u64 {
        self.requests[kind as usize].bytes
    }

    /// Records whether the requested space was reserved. A refused request is kept for a retry.
    pub(super) fn resolve_request(&mut self, kind: BatchKind, is_granted: bool) {
        let request = &mut self.requests[kind as usize];
        *request = if is_granted {
            Request::default()
        } else {
            Request {
                is_refused: true,
                ..*request
            }
        };
    }

    pub(super) const fn is_refused(&self, kind: BatchKind) -> bool {
        self.requests[kind as usize].is_refused
    }

    pub(super) fn is_full(&self) -> bool {
        self.requests.iter().any(|request| request.is_refused)
    }
}
