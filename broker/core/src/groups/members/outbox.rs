//! What was dispatched to a member and waits for its task: one `jobs` frame, or one gap.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Frame, Gap, JobChanged, Lost, Offset, USUAL_JOBS_BYTES};

use crate::groups::{
    MAX_UNACKNOWLEDGED,
    output::{Dispatched, Frames},
};

/// Maximum number of batches in one `jobs` frame.
const MAX_JOB_BATCHES: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    jobs: Vec<Dispatched>,
    gap: Option<Gap>,
    /// The frames of key order and handovers, which precede the jobs.
    notices: Vec<Frame>,
    /// These follow the jobs, because they may be about one of them.
    changes: Vec<JobChanged>,
    /// The plain length of the batches before they are cut. It bounds the frame, and the memory that the outbox pins.
    whole_bytes: usize,
    is_full: bool,
}

impl Outbox {
    pub(crate) fn jobs(&self) -> &[Dispatched] {
        &self.jobs
    }

    pub(crate) fn into_jobs(self) -> Vec<Dispatched> {
        self.jobs
    }

    pub(super) fn notices(&self) -> &[Frame] {
        &self.notices
    }

    /// Whether the task has to poll for other frames than jobs and gaps.
    pub(super) fn has_notices(&self) -> bool {
        !self.notices.is_empty() || !self.changes.is_empty()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) const fn has_gap(&self) -> bool {
        self.gap.is_some()
    }

    /// Makes space for records of a batch of this plain length. Returns false if the outbox has to be emptied first.
    pub(crate) fn reserve(&mut self, batch_len: usize) -> bool {
        self.whole_bytes += batch_len;
        let fits = self.jobs.is_empty() || self.whole_bytes <= USUAL_JOBS_BYTES;
        self.is_full = self.whole_bytes >= USUAL_JOBS_BYTES || self.jobs.len() + 1 >= MAX_JOB_BATCHES;
        fits
    }

    /// Adds records for which there is [space](Self::reserve).
    pub(crate) fn push(&mut self, jobs: Dispatched) {
        self.jobs.push(jobs);
    }

    pub(super) fn notify(&mut self, frame: Frame) {
        self.notices.push(frame);
    }

    /// A member holds no more records than the limit, so only one that rejects what it has not got reaches it.
    pub(super) fn tell_change(&mut self, change: JobChanged) {
        if (self.changes.len() as u64) < MAX_UNACKNOWLEDGED {
            self.changes.push(change);
        }
    }

    /// Adds the part of a gap that lies in `range`, and returns its offsets. `None` if the outbox has to be emptied first.
    pub(super) fn push_gap(&mut self, range: Range<Offset>, gap: Gap) -> Option<Range<Offset>> {
        self.is_full = true;
        if !self.jobs.is_empty() {
            return None;
        }
        let from = range.start;
        let to = gap.to.map_or(range.end, |to| to.min(range.end));
        let is_whole = (gap.from, gap.to) == (from, Some(to));
        self.gap = Some(Gap {
            from,
            to: Some(to),
            reason: gap.reason,
            lost: if is_whole || gap.lost == Lost::Unknown {
                gap.lost
            } else {
                Lost::AtMost(from.distance_to(to))
            },
        });
        Some(from..to)
    }

    pub(super) fn move_into(self, frames: &mut Frames) {
        frames.jobs = self.jobs;
        frames.gap = self.gap;
        frames.notices = self.notices;
        frames.changes = self.changes;
    }

    /// The offsets that go back to the group if the outbox is not sent. The member is working on the records that it has claimed.
    pub(super) fn into_unsent(self) -> impl Iterator<Item = Range<Offset>> {
        let is_claimed = move |range: &Range<Offset>| {
            let mut notices = self.notices.iter();
            notices.any(|frame| matches!(frame, Frame::JobTerms(terms) if terms.is_claimed && terms.offsets == *range))
        };
        let jobs = self.jobs.into_iter().map(|jobs| jobs.range);
        let gap = self.gap.and_then(|gap| Some(gap.from..gap.to?));
        jobs.filter(move |range| !is_claimed(range)).chain(gap)
    }
}
