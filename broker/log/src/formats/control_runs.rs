//! [`ControlRuns`]: the offsets before each segment that had only control batches. Once retention has removed them, a reader that
//! stands among them has missed no record, and nothing else in the log could tell.

use std::{collections::VecDeque, ops::Range};

use bytes::BufMut;
use felix_wire::Offset;

use crate::formats::frame::FramedBatch;

/// Runs of consecutive control batches: at most one for each segment, and the latest. A batch that stands for lost records is in none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ControlRuns {
    /// The runs that reach the beginning of a segment, oldest first.
    before_segments: VecDeque<Range<Offset>>,
    /// The next segment may begin at its end.
    latest: Range<Offset>,
}

impl ControlRuns {
    /// Takes stored runs in any order, for a log that ends at `end`.
    pub(crate) fn new(stored: impl IntoIterator<Item = Range<Offset>>, end: Offset) -> Self {
        let within_log = stored.into_iter().map(|run| run.start..run.end.min(end));
        let mut runs: Vec<_> = within_log.filter(|run| !run.is_empty()).collect();
        runs.sort_by_key(|run| (run.end, run.start));
        runs.dedup_by_key(|run| run.end);
        Self {
            latest: runs.pop_if(|run| run.end == end).unwrap_or_default(),
            before_segments: runs.into(),
        }
    }

    /// Drops the older runs that reach none of the segments at `bases`, which are in rising order.
    pub(crate) fn retain_before(&mut self, bases: &[Offset]) {
        self.before_segments.retain(|run| {
            let next = bases.get(bases.partition_point(|base| *base <= run.start));
            next.is_some_and(|base| *base <= run.end)
        });
    }

    /// Takes the next batch of the log.
    pub(crate) fn note(&mut self, framed: &FramedBatch) {
        let batch = &framed.batch;
        let follows_run = !self.latest.is_empty() && self.latest.end == batch.base_offset();
        if follows_run && batch.base_offset() == framed.location.segment {
            self.before_segments.push_back(self.latest.clone());
        }
        if batch.is_control() && !batch.is_loss() {
            if !follows_run {
                self.latest.start = batch.base_offset();
            }
            self.latest.end = batch.next_offset();
        }
    }

    /// Where the control batches begin that lie directly before the segment at `base`. That is `base` if none is known.
    pub(crate) fn start_before(&self, base: Offset) -> Offset {
        let reaching = self.all().find(|run| run.end >= base);
        reaching.map_or(base, |run| run.start.min(base))
    }

    /// The log now begins at `first`.
    pub(crate) fn remove_below(&mut self, first: Offset) {
        let removed = self.before_segments.partition_point(|run| run.end < first);
        self.before_segments.drain(..removed);
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for run in self.all().filter(|run| !run.is_empty()) {
            out.put_u64_le(run.start.0);
            out.put_u64_le(run.end.0);
        }
    }

    fn all(&self) -> impl Iterator<Item = &Range<Offset>> {
        self.before_segments.iter().chain([&self.latest])
    }
}
