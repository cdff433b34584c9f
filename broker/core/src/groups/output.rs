//! What a poll gives to a member's task, and how that becomes frames.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{Assignment, Batch, Cutter, Frame, Gap, GroupStatus, JobBatch, JobChanged, Jobs, Offset};

use crate::transactions::AwaitedTransaction;

/// Records of one batch that were dispatched to a member, and are not cut out of it yet.
#[derive(Clone, Debug)]
pub(crate) struct Dispatched {
    pub(crate) range: Range<Offset>,
    pub(crate) attempt: u32,
    /// Whether a member was lost with them since their last nack.
    pub(crate) was_lost: bool,
    /// For requests, when their requester stops waiting.
    pub(crate) expires_at: Option<Duration>,
    pub(crate) batch: Batch,
}

impl Dispatched {
    /// The average plain bytes of a record. Credit is charged with this until the records are cut.
    pub(crate) fn record_bytes(batch: &Batch) -> u64 {
        (batch.plain_len() as u64).div_ceil(batch.record_count().max(1).into())
    }

    pub(crate) const fn records(&self) -> u64 {
        self.range.start.distance_to(self.range.end)
    }
}

/// How close a kind of state is to its limit in the broker's memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryPressure {
    /// Only the limits of each group apply.
    #[default]
    Low,
    /// Each group keeps a small number of records, so that a large one cannot stop the others.
    High,
    /// Many groups have taken that number, and the memory is nearly used up.
    Critical,
    /// The memory is used up, so each group takes one record at a time.
    Exhausted,
}

/// What a member's task reports with each poll.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemberProgress {
    /// The bytes of the batches in all `jobs` frames that it has written, without isolated records.
    pub sent_bytes: u64,
    /// The pressure on the memory for control state. It limits the records that the group takes at a time.
    pub control_pressure: MemoryPressure,
    /// The pressure on the memory for postponed records. It limits how many of those the group may have.
    pub postponed_pressure: MemoryPressure,
}

/// The result of a poll. The task writes [`Self::into_frames`], and polls again at once unless there were none.
#[derive(Clone, Debug, Default)]
pub struct MemberOutput {
    /// The task has to read the log from this offset, and pass the result to [`GroupAccess::supply`](crate::GroupAccess::supply). There
    /// are no frames then.
    pub read_from: Option<Offset>,
    /// The task has to poll by this time, even if it is not woken.
    pub poll_at: Duration,
    /// The member has left, and all is stored. These are the last frames.
    pub has_left: bool,
    /// The group has acknowledged all records that are not postponed, and the member was told that its settlements are stored.
    pub is_drained: bool,
    /// The group has as many postponed records as it may. The member has to learn of a change before it gets the frames.
    pub is_at_postponed_limit: bool,
    /// The transaction that keeps the group from getting new records.
    pub awaited: Option<AwaitedTransaction>,
    pub(super) frames: Frames,
}

/// The frames of a poll, before their records are cut.
#[derive(Clone, Debug, Default)]
pub(crate) struct Frames {
    pub(crate) backlog: u32,
    pub(crate) now: Duration,
    pub(crate) assignment: Option<Assignment>,
    pub(crate) notices: Vec<Frame>,
    /// A gap that no member has confirmed.
    pub(crate) opening_gap: Option<Gap>,
    pub(crate) gap: Option<Gap>,
    pub(crate) jobs: Vec<Dispatched>,
    /// The response to a `fetch isolated`.
    pub(crate) fetched: Option<Vec<Dispatched>>,
    pub(crate) changes: Vec<JobChanged>,
    pub(crate) status: Option<GroupStatus>,
}

impl MemberOutput {
    /// Whether there is no frame to write.
    pub fn is_empty(&self) -> bool {
        let frames = &self.frames;
        frames.assignment.is_none()
            && frames.notices.is_empty()
            && frames.opening_gap.is_none()
            && frames.gap.is_none()
            && frames.jobs.is_empty()
            && frames.fetched.is_none()
            && frames.changes.is_empty()
            && frames.status.is_none()
    }

    /// The bytes of the whole batches that this keeps in memory.
    pub fn batch_bytes(&self) -> u64 {
        let frames = &self.frames;
        let jobs = frames.jobs.iter().chain(frames.fetched.iter().flatten());
        jobs.map(|jobs| jobs.batch.len() as u64).sum()
    }

    /// The batches that the caller has to replace by their plain forms, because members get only those.
    pub fn compressed_batches(&mut self) -> impl Iterator<Item = &mut Batch> {
        let frames = &mut self.frames;
        let jobs = frames.jobs.iter_mut().chain(frames.fetched.iter_mut().flatten());
        jobs.map(|jobs| &mut jobs.batch)
            .filter(|batch| batch.is_compressed())
    }

    /// The frames in their order. This copies and checksums records, so it is called outside of the shard's lock.
    ///
    /// # Panics
    /// If there are [`Self::compressed_batches`].
    pub fn into_frames(self) -> impl Iterator<Item = Frame> {
        let frames = self.frames;
        let now = frames.now;
        let frame = |isolated, batches| {
            Frame::Jobs(Jobs {
                isolated,
                backlog: frames.backlog,
                batches,
            })
        };
        let jobs = (!frames.jobs.is_empty()).then(|| frame(false, cut(frames.jobs, now)));
        let fetched = frames.fetched.map(|fetched| frame(true, cut(fetched, now)));
        let [opening_gap, gap] = [frames.opening_gap, frames.gap].map(|gap| gap.map(Frame::Gap));
        let assignment = frames.assignment.map(Frame::Assignment);
        let status = frames.status.map(Frame::GroupStatus);
        let rest = [opening_gap, gap, jobs, fetched].into_iter().flatten();
        let changes = frames.changes.into_iter().map(Frame::JobChanged);
        let first = assignment.into_iter().chain(frames.notices);
        first.chain(rest).chain(changes).chain(status)
    }
}

fn cut(dispatched: Vec<Dispatched>, now: Duration) -> Vec<JobBatch> {
    let mut last: Option<Cutter> = None;
    let entries = dispatched.into_iter().filter_map(|jobs| {
        last.take_if(|cutter| cutter.batch().bytes().as_ptr() != jobs.batch.bytes().as_ptr());
        let plain = || {
            jobs.batch
                .into_plain()
                .expect("the caller has unpacked the batches")
        };
        let cutter = last.get_or_insert_with(|| Cutter::new(plain()));
        let millis = |at: Duration| u32::try_from(at.saturating_sub(now).as_millis()).unwrap_or(u32::MAX);
        Some(JobBatch {
            attempt: jobs.attempt,
            expires_in_ms: jobs.expires_at.map_or(0, |at| millis(at).max(1)),
            batch: cutter.range(jobs.range, usize::MAX)?.batch.into_bytes(),
        })
    });
    entries.collect()
}
