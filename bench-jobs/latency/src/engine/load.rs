//! What publishers send, and for how long.

use std::ops::Range;
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::payload::{Content, HEADER_BYTES, Pattern};
use crate::clock::now_ns;
use crate::pods::Place;

/// The batches that a publisher at full speed leaves unacknowledged while it sends the next.
pub const UNANSWERED_BATCHES: usize = 511;

/// The highest rate that can be asked for, in records a second.
pub const RATE_MAX: u64 = 100_000_000;

/// The usual [`Load::catch_up_ns`].
pub const CATCH_UP_NS: u64 = 5_000_000_000;

/// The workload of a run.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Run id, which distinguishes this run's records from all others.
    pub run: u32,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// What the values hold.
    pub content: Content,
    /// Records per batch.
    pub batch: u64,
    /// Number of publishing tasks, in all pods.
    pub publishers: usize,
    /// The pod of this process. It has its share of the publishers.
    pub place: Place,
    /// The batches that each publisher leaves unacknowledged while it sends the next. With 0 it waits for each ack.
    pub unanswered: usize,
    /// Records a second, of all publishers together. Without it, each sends as soon as it may.
    pub rate: Option<u64>,
    /// How long a publisher that is behind its schedule goes on after the end. Records that are never sent have no latency, so stopping
    /// at once would hide a pause at the end.
    pub catch_up_ns: u64,
    /// With a rate, publishers wake only at multiples of this many ns, and send all that is due. The wait counts as latency.
    pub tick_ns: u64,
}

impl Load {
    /// One publisher that waits for the ack of each record. A value is never shorter than its verification header.
    pub const fn new(run: u32, payload: usize) -> Self {
        Self {
            run,
            value_bytes: if payload < HEADER_BYTES {
                HEADER_BYTES
            } else {
                payload
            },
            content: Content::Random,
            batch: 1,
            publishers: 1,
            place: Place::ALONE,
            unanswered: 0,
            rate: None,
            catch_up_ns: CATCH_UP_NS,
            tick_ns: 1,
        }
    }

    /// The numbers of the publishers in this pod.
    pub fn own_publishers(&self) -> Range<u32> {
        let share = self.place.share(self.publishers as u64);
        share.start as u32..share.end as u32
    }

    /// Generates the pattern of the values. That takes time, so call it before measuring.
    pub fn pattern(&self) -> Arc<Pattern> {
        match self.content {
            Content::Random => Pattern::new(self.run, self.value_bytes, self.publishers),
            Content::Events => Pattern::of_events(self.run, self.value_bytes, self.publishers),
        }
    }
}

/// When a publisher stops.
#[derive(Clone, Debug)]
pub enum Until {
    /// Before this sequence number.
    Sequence(u64),
    /// At this time of the monotonic clock in ns, after at least one batch. With a rate, after the batches that are due before it.
    Time(u64),
    /// When this token is cancelled, after at least one batch.
    Cancelled(CancellationToken),
}

impl Until {
    /// One more than the last sequence number of the batch that begins at `sent`; `None` if nothing more is to be sent.
    /// `due_ns` is its intended time, if it has one.
    pub(super) fn end_of_batch(
        &self,
        sent: u64,
        load: &Load,
        is_first: bool,
        due_ns: Option<u64>,
    ) -> Option<u64> {
        let batch = load.batch;
        match self {
            Self::Sequence(end) => (sent < *end).then(|| (sent + batch).min(*end)),
            Self::Time(end) => match due_ns {
                None => is_first || now_ns() < *end,
                Some(due_ns) => due_ns < *end && now_ns().saturating_sub(*end) < load.catch_up_ns,
            }
            .then(|| sent + batch),
            Self::Cancelled(token) => (is_first || !token.is_cancelled()).then(|| sent + batch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: Load = Load {
        batch: 64,
        ..Load::new(1, 0)
    };

    #[test]
    fn the_last_batch_is_cut_where_records_are_counted_and_whole_where_time_ends() {
        let ends = [0, 64, 100].map(|sent| Until::Sequence(100).end_of_batch(sent, &LOAD, true, None));
        assert_eq!(ends, [Some(64), Some(100), None]);
        assert_eq!(
            Until::Time(u64::MAX).end_of_batch(64, &LOAD, false, None),
            Some(128)
        );
        assert_eq!(Until::Time(0).end_of_batch(64, &LOAD, false, None), None);
        assert_eq!(Until::Time(0).end_of_batch(64, &LOAD, true, None), Some(128));
    }

    #[test]
    fn a_publisher_that_is_behind_goes_on_only_as_long_as_it_may_catch_up() {
        let overdue =
            |catch_up_ns| Until::Time(2).end_of_batch(0, &Load { catch_up_ns, ..LOAD }, false, Some(1));
        assert_eq!((overdue(u64::MAX), overdue(0)), (Some(64), None));
    }
}
