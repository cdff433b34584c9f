//! Finds the age of a segment from before the last recovery by reading its batches. The time of its file may be that of its
//! closing, a repair, a move or a restore, and counts only if the last batch cannot tell.

use std::{io, time::Duration};

use crate::{
    disk::Disk,
    frame::Location,
    machine::{Access, is_resource_exhausted},
    offset_epoch::start_of_offset_epoch,
    paths::ShardKey,
    retention::{Age, ClockReading},
    scanner::Scanner,
    segments::Segment,
};

/// What it takes to date the oldest segment of a log.
pub(crate) struct AgeProbe<'a> {
    pub(crate) disk: &'a Disk,
    pub(crate) shard: ShardKey,
    /// When the log was opened. Later jumps of the clock have no effect.
    pub(crate) opened: ClockReading,
    pub(crate) now: Duration,
}

impl AgeProbe<'_> {
    /// Learns enough of `segment` to tell whether it is as old as `limit`. Times never go back in a log, so the first batches of
    /// the two segments mostly do. A whole segment is read only while the limit lies between them. Blocks.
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

    /// The age of a segment's first good batch, or of its batch that ends at `before` or is the last before a new life. `None` if that is missing or lies ahead.
    fn age_in(&self, segment: Segment, before: Option<Segment>) -> io::Result<Option<Age>> {
        let search = || {
            let file = self.disk.open_segment(self.shard, segment.base, Access::Read)?;
            let mut scanner = Scanner::new(file, self.shard, Location::start_of(segment.base), segment.bytes);
            if before.is_none() {
                scanner.read_ahead_at_most(0);
            }
            let mut before_jump = None;
            while let Some(framed) = scanner.next()? {
                let (end, age) = (
                    framed.batch.next_offset(),
                    self.opened.age_of(framed.batch.append_time()),
                );
                if before.is_none_or(|next| end == next.base) {
                    return Ok(age);
                }
                before_jump =
                    age.filter(|_| before.is_some_and(|next| next.base == start_of_offset_epoch(next.base)));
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
