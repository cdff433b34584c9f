//! What waits for the next turn of a log: batches, requests for room, and chores.

use felix_wire::{Batch, Nanos};

use crate::{
    frame::{FRAME_LEN, FramedBatch},
    journal::{ENTRY_HEADER_LEN, file::entry_bytes},
};

/// What room is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// A batch of a publisher.
    Records,
    /// A batch of the broker's own, which may use the margin of free space.
    Control,
    /// A batch of a publisher that a leader has taken already. It may use half of the margin.
    Replicated,
}

/// Why a log does not take a batch now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReserveError {
    /// Room is being made. Ask again after [`LogListener::capacity_changed`](crate::LogListener::room_changed).
    Pending,
    /// The disk is full, or the log has stalled for another lack. It tries again at each tick.
    Full,
    /// The log takes no more batches.
    Failed,
}

#[derive(Clone, Copy, Debug, Default)]
struct Request {
    /// The most bytes that somebody has found no room for.
    bytes: u64,
    is_refused: bool,
}

/// What a turn has to do beside a small commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tasks {
    pub(super) reserve: bool,
    pub(super) close_segment: bool,
    pub(super) save: bool,
    /// The journal has no room, so the next commit is synced in its segment.
    pub(super) sync_segment: bool,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    batches: Vec<Batch>,
    /// What the batches would take in the journal.
    journal_bytes: u64,
    /// Bytes that are reserved in the segment and not yet given to a batch.
    pub(super) capacity: u64,
    /// More is reserved when less room than this is left, so that publishers need not wait for it.
    pub(super) low_capacity: u64,
    /// So many bytes were reserved ahead the last time. It doubles while the shard is busy.
    pub(super) step: u64,
    /// The append time of the first batch that was taken for the segment.
    pub(super) first_time: Option<Nanos>,
    /// Whether batches were taken that are not yet safe.
    pub(super) is_committing: bool,
    requests: [Request; 3],
    pub(super) tasks: Tasks,
}

impl Inbox {
    /// Looks for room for a batch of `length` bytes, and asks for some if there is none.
    pub(super) fn request_capacity(&mut self, length: usize, kind: BatchKind) -> Result<(), ReserveError> {
        let (bytes, request) = ((FRAME_LEN + length) as u64, &mut self.requests[kind as usize]);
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
        let bytes = (FRAME_LEN + batch.len()) as u64;
        assert!(bytes <= self.capacity, "room is reserved before a batch is taken");
        self.capacity -= bytes;
        if self.capacity < self.low_capacity {
            (self.low_capacity, self.tasks.reserve) = (0, true);
        }
        self.journal_bytes += (ENTRY_HEADER_LEN + batch.len()) as u64;
        self.first_time.get_or_insert_with(|| batch.append_time());
        self.batches.push(batch);
    }

    /// Takes no more batches for this segment.
    pub(super) const fn end_segment(&mut self) {
        (self.capacity, self.first_time) = (0, None);
    }

    pub(super) const fn journal_bytes(&self) -> u64 {
        self.journal_bytes
    }

    pub(super) fn take_batches(&mut self) -> Vec<Batch> {
        self.journal_bytes = 0;
        self.is_committing = !self.batches.is_empty();
        std::mem::take(&mut self.batches)
    }

    /// Puts the batches of a commit that has failed before those that wait.
    pub(super) fn put_back(&mut self, taken: &[FramedBatch]) {
        self.journal_bytes += entry_bytes(taken);
        self.is_committing = false;
        self.batches
            .splice(..0, taken.iter().map(|framed| framed.batch.clone()));
    }

    pub(super) const fn requested(&self, kind: BatchKind) -> u64 {
        self.requests[kind as usize].bytes
    }

    /// Notes whether room was found. A request that was refused is kept, to be tried again.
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
