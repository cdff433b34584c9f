//! What publishers send, and for how long. Pure, except that it reads the clock.

use std::sync::Arc;

use super::payload::Pattern;
use crate::clock::now_ns;

/// The workload of a run.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Run id, which distinguishes this run's records from all others.
    pub run: u32,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// Records per batch.
    pub batch: u64,
    /// Number of publishing tasks, which share one connection.
    pub publishers: usize,
    /// Maximum number of unacknowledged records of each concurrent publisher.
    pub unanswered: u64,
    /// Whether the next record is sent only when the last one is acknowledged.
    pub acked: bool,
}

impl Load {
    /// Generates the pattern of the values. That takes time, so call it before measuring.
    pub fn pattern(&self) -> Arc<Pattern> {
        Pattern::new(self.run, self.value_bytes, self.publishers)
    }
}

/// A range of a publisher's sequence numbers that is to be sent.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// The first sequence number.
    pub from: u64,
    /// Where the range ends.
    pub until: Until,
}

/// When a publisher stops.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// Before this sequence.
    Sequence(u64),
    /// At this time of the monotonic clock, in ns.
    Time(u64),
}

impl Span {
    /// One more than the last sequence of the batch that begins at `sent`; `None` where nothing more is to be sent.
    pub fn end_of_batch(&self, sent: u64, batch: u64) -> Option<u64> {
        match self.until {
            Until::Sequence(end) => (sent < end).then(|| end.min(sent + batch)),
            Until::Time(end) => (now_ns() < end).then(|| sent + batch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_batch_is_cut_where_records_are_counted_and_whole_where_time_ends() {
        let counted = Span {
            from: 0,
            until: Until::Sequence(100),
        };
        let ends = [0, 64, 100].map(|sent| counted.end_of_batch(sent, 64));
        assert_eq!(ends, [Some(64), Some(100), None]);
        let timed = |until| Span {
            from: 0,
            until: Until::Time(until),
        };
        assert_eq!(timed(u64::MAX).end_of_batch(64, 64), Some(128));
        assert_eq!(timed(0).end_of_batch(64, 64), None);
    }
}
