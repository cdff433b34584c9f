//! Finds the exact age of a segment that was written before the last recovery, by reading its batches. The modification time of
//! its file may stem from closing it, a repair, a move or a restore. So that time is used only if the last batch gives no age.

use std::{io, time::Duration};

use crate::{
    base::machine::is_resource_exhausted,
    files::disk::Disk,
    formats::{frame::Location, offset_epoch::start_of_offset_epoch, paths::ShardKey},
    log::{
        retention::{Age, ClockReading},
        segments::Segment,
    },
};

/// Determines the age of the oldest segment of a log.
pub(crate) struct AgeProbe<'a> {
    pub(crate) disk: &'a Disk,
    pub(crate) shard: ShardKey,
    /// When the log was opened. Later jumps of the clock have no effect.
    pub(crate) opened: ClockReading,
    pub(crate) now: Duration,
}

impl AgeProbe<'_> {
    /// Reads just enough to decide whether `segment` is as old as `limit`. Append times never go back in a log, so the first
    /// batches of `segment` and `next` usually suffice. The whole segment is read only if the limit lies between their ages.
    /// Blocks.
    pub(crate) fn probe_age(&self, segment: Segment, next: Segment, limit: Duration) -> io::Result<Segment> {
        let first = self.age_in(segment, None)?;
        if let Some(first) = first.filter(|first| first.at(self.now) < limit) {
            return Ok(Segment { first, ..segment });
        }
        let at_least = self.age_in(next, None)?;
        let age = match at_least.filter(|age| age.at(self.now) >= limit) {
            Some(age) => age,
            None => self.age_in(segment, Some(next))?.unwrap_or_else(|| {
                let older = at_least.filter(|age| age.at(self.now) > segment.age.at(self.now));
                older.unwrap_or(segment.age)
            }),
        };
        Ok(Segment {
            age,
            has_exact_age: true,
            ..segment
        })
    }

    /// The age of a segment's first intact batch. If `before` is given, it is the age of the batch that ends at `before`, or of
    /// the last batch before a new offset epoch. `None` if that batch is missing or its time lies in the future.
    fn age_in(&self, segment: Segment, before: Option<Segment>) -> io::Result<Option<Age>> {
        let search = || {
            let file = self.disk.read_segment(self.shard, segment.base)?;
            let from = Location::start_of(segment.base);
            let mut scanner = self.disk.formats(self.shard).scanner(file, from, segment.bytes)?;
            if before.is_none() {
                scanner.read_ahead_at_most(0);
            }
            let ends_with_epoch = before.is_some_and(|next| next.base == start_of_offset_epoch(next.base));
            let mut before_jump = None;
            while let Some(framed) = scanner.next()? {
                let end = framed.batch.next_offset();
                let age = self.opened.age_of(framed.batch.append_time());
                if before.is_none_or(|next| end == next.base) {
                    return Ok(age);
                }
                if ends_with_epoch {
                    before_jump = age;
                }
            }
            io::Result::Ok(before_jump)
        };
        // Retention must be able to remove a segment that cannot be read.
        search().or_else(|error| {
            if is_resource_exhausted(&error) {
                Err(error)
            } else {
                Ok(None)
            }
        })
    }
}
