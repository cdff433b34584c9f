//! Decides whether the age spares a segment, because a consumer or a batch in it is unfinished.

use std::{io, ops::Range, time::Duration};

use felix_wire::Offset;

use super::ShardLog;
use crate::{
    base::machine::is_resource_exhausted,
    log::{listener::LogListener, retention::Retention},
};

/// One run of the maintenance reads about this many bytes at most, so that a long backlog does not delay its other work.
pub(super) const READ_BYTES_PER_RUN: usize = 64 << 20;

impl ShardLog {
    /// Whether the oldest segment, which has these offsets and has expired, stays under [`Retention::keeps_unfinished`]. Blocks.
    pub(super) fn is_spared(
        &self,
        offsets: &Range<Offset>,
        retention: Retention,
        listener: &dyn LogListener,
        budget: &mut usize,
    ) -> io::Result<bool> {
        let now = self.disk.machine.monotonic_time();
        let without_age = Retention {
            age: Duration::MAX,
            ..retention
        };
        if !retention.keeps_unfinished
            || self
                .segments(|segments| segments.expired(&without_age, now))
                .is_some()
        {
            return Ok(false);
        }
        // The consumers come first, because asking for the batches reads the segment.
        let is_awaited = listener
            .first_unfinished()
            .is_some_and(|first| self.segments(|segments| segments.oldest_reaches(first)));
        Ok(is_awaited || self.may_have_unfinished_batch(offsets, listener, budget)?)
    }

    /// Whether the segment with these offsets has an unfinished batch, or `budget` bytes were too few to tell. The next call goes on
    /// where this one has stopped. Blocks.
    fn may_have_unfinished_batch(
        &self,
        offsets: &Range<Offset>,
        listener: &dyn LogListener,
        budget: &mut usize,
    ) -> io::Result<bool> {
        let stop = match self.read_finished(offsets, listener, budget) {
            Ok(stop) => stop,
            Err(error) if is_resource_exhausted(&error) => return Err(error),
            // Retention must be able to remove a segment that cannot be read.
            Err(_) => offsets.end,
        };
        self.shared().segments.finished_to = stop;
        Ok(stop < offsets.end)
    }

    /// Returns the offset below which all batches are finished.
    fn read_finished(
        &self,
        offsets: &Range<Offset>,
        listener: &dyn LogListener,
        budget: &mut usize,
    ) -> io::Result<Offset> {
        let from = self.segments(|segments| segments.finished_to).max(offsets.start);
        let span = self.segments(|segments| segments.find(from, None));
        let Some(span) = span.filter(|_| from < offsets.end) else {
            return Ok(offsets.end);
        };
        let Some(mut scanner) = self.scanner_at(span, from)? else {
            return Ok(offsets.end);
        };
        while let Some(framed) = scanner.next()? {
            let batch = framed.batch;
            if batch.next_offset() <= from {
                continue;
            }
            if *budget == 0 || listener.is_unfinished(&batch) {
                return Ok(batch.base_offset());
            }
            *budget = budget.saturating_sub(batch.plain_len());
        }
        Ok(offsets.end)
    }
}
