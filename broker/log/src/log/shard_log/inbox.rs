//! What a log has accepted and not yet synced, where its next batch goes, and the space that it waits for.

use std::{collections::VecDeque, time::Duration};

use felix_wire::{Batch, Nanos, Offset};

use crate::{
    files::capacity::cost,
    formats::frame::{FRAME_LEN, FramedBatch, Location},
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
    /// The cost of the largest batch that did not fit into the reserved space.
    bytes: u64,
    is_refused: bool,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    batches: VecDeque<FramedBatch>,
    /// Where the next batch goes. `None` if it has to begin a segment.
    next: Option<Location>,
    /// The log index of the last batch.
    index: u64,
    /// The append time of the first batch that was accepted for the current segment.
    first_time: Option<Nanos>,
    /// Whether a commit has taken batches, and is not yet confirmed.
    pub(super) is_committing: bool,
    requests: [Request; BatchKind::ALL.len()],
    /// Whether a request has come, or a refused one is due to be tried again.
    pub(super) needs_space: bool,
}

impl Inbox {
    pub(super) fn new(next: Option<Location>, index: u64) -> Self {
        Self {
            next,
            index,
            ..Self::default()
        }
    }

    /// Gives a batch its location, which it keeps if its commit has to be repeated. It begins a segment if the current one would get
    /// more than `segment_bytes`, or if `closes` holds for the time that it would span. A replica that catches up gets the batches of many
    /// days at once, and retention could not remove the old ones if they shared a segment with new ones.
    pub(super) fn push(&mut self, batch: Batch, segment_bytes: u64, closes: impl FnOnce(Duration) -> bool) {
        let span = |first: Nanos| Duration::from_nanos(batch.append_time().0.saturating_sub(first.0));
        let is_too_long = self.first_time.is_some_and(|first| closes(span(first)));
        let fits =
            |next: &Location| next.plus(FRAME_LEN + batch.len()).position <= segment_bytes && !is_too_long;
        let location = self
            .next
            .filter(fits)
            .unwrap_or_else(|| Location::start_of(batch.base_offset()));
        if location.position == 0 || self.first_time.is_none() {
            self.first_time = Some(batch.append_time());
        }
        self.index += 1;
        let framed = FramedBatch {
            location,
            index: self.index,
            batch,
        };
        self.next = Some(framed.after());
        self.batches.push_back(framed);
    }

    /// Accepts no more batches for the segment at this location, unless a later one has begun.
    pub(super) fn end_segment(&mut self, location: Location) {
        self.next.take_if(|next| next.segment == location.segment);
    }

    pub(super) fn has_batches(&self) -> bool {
        !self.batches.is_empty()
    }

    /// The waiting batches from the one that begins at `offset` on. There are none if a commit has taken that one.
    pub(super) fn starting_at(&self, offset: Offset) -> impl Iterator<Item = &Batch> {
        let found = self
            .batches
            .binary_search_by_key(&offset, |framed| framed.batch.base_offset());
        let from = found.unwrap_or(self.batches.len());
        self.batches.range(from..).map(|framed| &framed.batch)
    }

    /// Takes batches until they have used up `budget` bytes. With `stops_at_segment`, only the first may begin a segment.
    pub(super) fn take_batches(&mut self, budget: &mut u64, stops_at_segment: bool) -> Vec<FramedBatch> {
        let mut taken = Vec::new();
        while let Some(framed) = self.batches.pop_front_if(|next| {
            taken.is_empty() || (*budget > 0 && !(stops_at_segment && next.location.position == 0))
        }) {
            *budget = budget.saturating_sub(cost(framed.batch.len()));
            taken.push(framed);
        }
        self.batches.shrink_to(4 * (self.batches.len() + taken.len()));
        self.is_committing = !taken.is_empty();
        taken
    }

    /// Puts the batches of a failed commit back, before those that are queued.
    pub(super) fn put_back(&mut self, taken: &[FramedBatch]) {
        self.is_committing = false;
        taken
            .iter()
            .rev()
            .for_each(|framed| self.batches.push_front(framed.clone()));
    }

    /// Forgets the batches of a log that writes no more, and returns their cost.
    pub(super) fn drop_batches(&mut self) -> u64 {
        self.is_committing = false;
        self.needs_space = false;
        let dropped = std::mem::take(&mut self.batches);
        dropped.iter().map(|framed| cost(framed.batch.len())).sum()
    }

    /// Asks for space for a batch with this cost.
    pub(super) fn request(&mut self, bytes: u64, kind: BatchKind) {
        let request = &mut self.requests[kind as usize];
        request.bytes = request.bytes.max(bytes);
        self.needs_space = true;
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
