//! [`Hints`]: a sparse index of a log, from offsets to locations. A search for an offset begins at the nearest hint before it.

use std::ops::Range;

use bytes::{Buf, BufMut};
use felix_wire::Offset;

use crate::formats::frame::{FramedBatch, Location};

/// The distance in bytes between two hints, until the log has too many.
const DISTANCE: u64 = 256 << 10;
/// Maximum number of hints of a log. They take 32 KiB, in memory and in the state file.
const MAX_HINTS: usize = 1024;
/// This many hints at the end of the log are not thinned out, because subscribers and followers that lag a little search there.
const NEWEST: usize = MAX_HINTS / 4;

/// The location of the batch that begins at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hint {
    pub(crate) offset: Offset,
    pub(crate) location: Location,
    /// The log index of that batch.
    pub(crate) index: u64,
}

impl Hint {
    pub(crate) fn of(framed: &FramedBatch) -> Self {
        Self {
            offset: framed.batch.base_offset(),
            location: framed.location,
            index: framed.index,
        }
    }

    /// For the batch that follows, unless that begins a new segment.
    pub(crate) fn after(framed: &FramedBatch) -> Self {
        Self {
            offset: framed.batch.next_offset(),
            location: framed.after(),
            index: framed.index + 1,
        }
    }

    /// Its segment, and in which of the segment's parts of `bytes` each it lies.
    const fn part(&self, bytes: u64) -> (Offset, u64) {
        (self.location.segment, self.location.position / bytes)
    }
}

/// The hints of one log, by rising offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hints(Vec<Hint>);

impl Hints {
    /// Adds a hint, unless it is close to another one or to the beginning of its segment.
    pub(crate) fn add(&mut self, hint: Hint) {
        let at = self.0.partition_point(|known| known.offset <= hint.offset);
        let neighbours = &self.0[at.saturating_sub(1)..self.0.len().min(at + 1)];
        let is_close = |known: &Hint| known.part(DISTANCE) == hint.part(DISTANCE);
        if hint.location.position < DISTANCE || neighbours.iter().any(is_close) {
            return;
        }
        self.0.insert(at, hint);
        if self.0.len() >= MAX_HINTS {
            self.thin_out();
        }
    }

    /// Doubles the distance between the older hints until they are half of the maximum.
    fn thin_out(&mut self) {
        let newest = self.0.split_off(self.0.len() - NEWEST);
        for distance in (DISTANCE.ilog2() + 1..u64::BITS).map(|exponent| 1 << exponent) {
            self.0.retain(|hint| hint.location.position >= distance);
            self.0.dedup_by_key(|hint| hint.part(distance));
            if self.0.len() <= MAX_HINTS / 2 {
                break;
            }
        }
        // Only absurd positions in a state file get past the largest distance.
        self.0.truncate(MAX_HINTS / 2);
        self.0.extend(newest);
    }

    /// The last hint at `offset` or before it.
    pub(crate) fn nearest(&self, offset: Offset) -> Option<Hint> {
        let after = self.0.partition_point(|hint| hint.offset <= offset);
        self.0[..after].last().copied()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Hint> {
        self.0.iter().copied()
    }

    pub(crate) fn remove(&mut self, offsets: Range<Offset>) {
        self.0.retain(|hint| !offsets.contains(&hint.offset));
    }

    pub(crate) fn remove_segment(&mut self, base: Offset) {
        self.0.retain(|hint| hint.location.segment != base);
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for hint in &self.0 {
            out.put_u64_le(hint.offset.0);
            out.put_u64_le(hint.index);
            hint.location.encode(out);
        }
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Self {
        let next = || {
            Some(Hint {
                offset: Offset(bytes.try_get_u64_le().ok()?),
                index: bytes.try_get_u64_le().ok()?,
                location: Location::decode(&mut bytes)?,
            })
        };
        let mut hints = Self::default();
        std::iter::from_fn(next).for_each(|hint| hints.add(hint));
        hints
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_log_keeps_few_hints_that_are_spread_evenly() {
        const SEGMENT: u64 = 64 << 20;
        const END: u64 = 4 << 30;
        // Each byte is an offset.
        let mut hints = Hints::default();
        for offset in (0..END).step_by(100_000) {
            hints.add(Hint {
                offset: Offset(offset),
                location: Location::start_of(Offset(offset - offset % SEGMENT))
                    .plus((offset % SEGMENT) as usize),
                index: offset,
            });
            assert!(hints.0.capacity() <= MAX_HINTS);
        }
        let searched = |offset: u64| {
            let nearest = hints.nearest(Offset(offset)).map_or(0, |hint| hint.offset.0);
            (offset - nearest).min(offset % SEGMENT)
        };
        assert!(
            (0..END)
                .step_by(999_999)
                .all(|offset| searched(offset) < END / 240)
        );
        let mut newest = (END - SEGMENT..END).step_by(9999);
        assert!(newest.all(|offset| searched(offset) < 2 * DISTANCE));

        let mut bytes = Vec::new();
        hints.encode(&mut bytes);
        assert_eq!(Hints::decode(&bytes), hints);
    }
}
