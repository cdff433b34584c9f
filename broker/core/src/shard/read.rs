//! Reading a shard that has a log. Such a subscription needs no cursor, only an offset: what the ring has let go, the log has.

use alloc::vec::Vec;

use felix_wire::{Gap, Incarnation, Nanos, Offset, Start};

use super::Shard;
use crate::attach::{AttachError, former_life};
use crate::cursor::Delivery;
use crate::limits::MAX_BATCHES_PER_POLL;

/// Where a subscription begins in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStart {
    /// At this offset, whether or not it is kept.
    At(Offset),
    /// With this gap for the life that it asked for, and then at offset 0.
    AfterFormerLife(Gap),
    /// Where the log finds this time.
    Time(Nanos),
}

/// Who has the batch at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Source {
    /// The ring has it, or will have it when it is safe.
    Ring,
    /// Only the log can have it.
    Log,
}

impl Shard {
    /// Where a subscription begins if the log keeps records from `first` on. `incarnation` is the life of the start, 0 for any.
    pub fn start_in_log(
        &self,
        start: Start,
        incarnation: Incarnation,
        first: Offset,
    ) -> Result<LogStart, AttachError> {
        if let Some(gap) = former_life(start, incarnation, self.incarnation()) {
            return Ok(LogStart::AfterFormerLife(gap));
        }
        match start {
            Start::Latest => Ok(LogStart::At(self.tail())),
            Start::Earliest => Ok(LogStart::At(first)),
            Start::Time(time) => Ok(LogStart::Time(time)),
            Start::Offset(offset) if offset > self.tail() => {
                Err(AttachError::StartBeyondEnd { end: self.tail() })
            }
            Start::Offset(offset) => Ok(LogStart::At(offset)),
        }
    }

    /// Hands out the safe batches from `from` on, if the ring has them: at most `credit` bytes, but one batch at least.
    pub fn read(&self, from: Offset, credit: u64, out: &mut Vec<Delivery>) -> Source {
        if from < self.history.earliest().offset {
            return Source::Log;
        }
        if from >= self.tail() {
            return Source::Ring;
        }
        let ring = self.history.ring();
        let first = ring.last_where(|entry| entry.start.offset <= from);
        let entries = core::iter::successors(first, |entry| ring.at(entry.end));
        let mut bytes = 0;
        for entry in entries.take(MAX_BATCHES_PER_POLL) {
            bytes += entry.batch.len() as u64;
            if entry.end.offset > self.tail() || (bytes > credit && entry.start.offset > from) {
                break;
            }
            out.push(Delivery::from_offset(from, entry.batch.clone()));
        }
        Source::Ring
    }

    /// Retention has removed the records below `offset` from the log, so the ring lets them go too.
    pub fn remove_below(&mut self, offset: Offset) {
        let kept = self.history.ring().first_where(|entry| entry.end.offset > offset);
        self.let_go_beyond(kept.map_or(0, |first| self.history.end().bytes - first.start.bytes));
    }
}
