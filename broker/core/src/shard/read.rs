//! Reads from a shard that has a log. Its subscriptions need only an offset and pin nothing, because the log has what the ring has
//! evicted.

use alloc::vec::Vec;

use felix_wire::{Gap, Incarnation, Nanos, Offset, Start};

use super::Shard;
use crate::attach::{AttachError, former_incarnation, not_kept};
use crate::cursor::Delivery;
use crate::limits::MAX_BATCHES_PER_POLL;
use crate::transactions::Isolation;

/// Where a subscription begins in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStart {
    /// At this offset, whether or not retention has removed it.
    At(Offset),
    /// With this gap for the former incarnation that it asked for, and then at offset 0.
    AfterFormerIncarnation(Gap),
    /// At the offset that the log finds for this time.
    Time(Nanos),
}

/// Where the batch at an offset is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Source {
    /// The ring has it, or will have it once it is synced.
    Ring,
    /// Only the log can have it, or can tell whether it is aborted.
    Log,
}

impl Shard {
    /// Where a subscription begins if the log has records from `first` on. `incarnation` is the one that `start` refers to; 0 for
    /// any.
    pub fn start_in_log(
        &self,
        start: Start,
        incarnation: Incarnation,
        first: Offset,
    ) -> Result<LogStart, AttachError> {
        if let Some(gap) = former_incarnation(start, incarnation, self.incarnation()) {
            return Ok(LogStart::AfterFormerIncarnation(gap));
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

    /// No batch of the shard was appended after this time.
    pub const fn last_append_time(&self) -> Nanos {
        self.last_append_time
    }

    /// A reader has fallen back from a damaged snapshot to the full history at `offset`. The groups and named
    /// subscriptions that are in their first snapshot meet the same damage, and may get values there whose deletions expire.
    pub fn lower_first_horizons(&mut self, offset: Offset) {
        self.control.groups.lower_first_horizons(offset);
        self.control.named_subscriptions.lower_first_horizons(offset);
    }

    /// Appends the synced batches from `from` on to `out`, if the ring has them: at most `credit` plain bytes, but at least one batch.
    /// If the record at `from` is deleted, it appends a gap instead. Of transactions it appends only committed records.
    pub fn read(&self, from: Offset, credit: u64, out: &mut Vec<Delivery>) -> Source {
        self.read_as(Isolation::Committed, from, credit, out)
    }

    /// Like [`Self::read`], for a reader that chooses its isolation.
    pub fn read_as(
        &self,
        isolation: Isolation,
        from: Offset,
        credit: u64,
        out: &mut Vec<Delivery>,
    ) -> Source {
        let deleted_below = self.deleted().below;
        if from < deleted_below {
            out.push(Delivery::Gap(not_kept(from, deleted_below)));
            return Source::Ring;
        }
        let end = match isolation {
            Isolation::Committed => self.stable_offset(),
            Isolation::Uncommitted => self.tail(),
        };
        if from >= end {
            return Source::Ring;
        }
        if from < self.history.earliest().offset {
            return Source::Log;
        }
        let former_len = out.len();
        let ring = self.history.ring();
        let first = ring.last_where(|entry| entry.start.offset <= from);
        let entries = core::iter::successors(first, |entry| ring.at(entry.end));
        let mut bytes = 0;
        for entry in entries.take(MAX_BATCHES_PER_POLL) {
            bytes += entry.batch.plain_len() as u64;
            if entry.end.offset > end || (bytes > credit && entry.start.offset > from) {
                break;
            }
            out.push(Delivery::from_offset(from, entry.batch.clone()));
        }
        if isolation == Isolation::Committed
            && !self.control.transactions.try_hide(from, &mut out[former_len..])
        {
            out.truncate(former_len);
            return Source::Log;
        }
        Source::Ring
    }

    /// The tail, less the control batches that follow the last record.
    pub fn records_end(&self) -> Offset {
        self.names().records_end(self.tail())
    }

    /// Retention has removed the records below `offset` from the log, so the ring evicts them too.
    pub fn remove_below(&mut self, offset: Offset) {
        let kept = self.history.ring().first_where(|entry| entry.end.offset > offset);
        self.evict_beyond(kept.map_or(0, |first| self.history.end().bytes - first.start.bytes));
    }
}
