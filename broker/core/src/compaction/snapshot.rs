//! What a shard keeps in memory about a snapshot: where its records lie, and what it lacks.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{Nanos, Offset};

/// Maximum number of a snapshot's parts and gaps. Its list then takes 1.5 MiB, and its parts 16 GiB.
pub(super) const MAX_ENTRIES: usize = 1 << 16;
/// Maximum number of times that a snapshot remembers.
pub(super) const MAX_TIMES: usize = 64;

/// The latest record of each key below a horizon. The default is the snapshot of a shard that has had no round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub(super) horizon: Offset,
    /// The offset after the last deletion that has expired; 0 if none has.
    pub(super) expired_below: Offset,
    /// The bytes of the parts.
    pub(super) bytes: u64,
    /// In rising order, as the next two are. Offsets that are neither in a part nor in a gap have no record.
    pub(super) parts: Vec<Part>,
    /// The offsets whose records were lost by damage.
    pub(super) gaps: Vec<Range<Offset>>,
    /// All records below each offset were appended by its time. Parts do not keep the append time of each record.
    pub(super) times: Vec<(Offset, Nanos)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    /// From its first record to its last.
    pub(super) offsets: Range<Offset>,
    /// The offset of its control batch.
    pub(super) at: Offset,
}

impl Snapshot {
    /// The snapshot stands for the log below this offset.
    pub const fn horizon(&self) -> Offset {
        self.horizon
    }

    /// The bytes that its parts take in the log.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The first part that ends after `offset`.
    pub(super) fn part_from(&self, offset: Offset) -> Option<&Part> {
        self.parts
            .get(self.parts.partition_point(|part| part.offsets.end <= offset))
    }

    /// The first gap that ends after `offset`.
    pub(super) fn gap_from(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.gaps.get(self.gaps.partition_point(|gap| gap.end <= offset))
    }

    /// The end of the consecutive control batches from `at` on that are parts, if there is one at `at`.
    pub(super) fn end_of_parts_at(&self, at: Offset) -> Option<Offset> {
        let first = self.parts.binary_search_by_key(&at, |part| part.at).ok()?;
        let later = (0..).zip(&self.parts[first..]);
        let count = later
            .take_while(|(index, part)| part.at == at.plus(*index))
            .count();
        Some(at.plus(count as u64))
    }

    /// An offset below which all records are at least this old.
    pub(super) fn older_than(&self, age: Duration, now: Nanos) -> Offset {
        let is_old = |time: Nanos| u128::from(time.0) + age.as_nanos() <= now.0.into();
        let last = self.times.iter().rfind(|(_, time)| is_old(*time));
        last.map_or(Offset::ZERO, |(offset, _)| *offset)
    }

    /// Notes that all records below the horizon were appended by `time`. A time that is forgotten only makes records look younger,
    /// so the one goes that changes their age the least.
    pub(super) fn add_time(&mut self, time: Nanos) {
        let time = self.times.last().map_or(time, |(_, last)| time.max(*last));
        self.times.push((self.horizon, time));
        if self.times.len() <= MAX_TIMES {
            return;
        }
        let relative_error = |index: &usize| {
            let (before, after) = (self.times[index - 1].1, self.times[index + 1].1);
            (u128::from(after.0 - before.0) << 32) / (u128::from(time.0 - before.0) + 1)
        };
        if let Some(index) = (1..MAX_TIMES).min_by_key(relative_error) {
            self.times.remove(index);
        }
    }

    pub(super) const fn memory_bytes(&self) -> u64 {
        (self.parts.len() * size_of::<Part>() + (self.gaps.len() + self.times.len()) * 16) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_times_date_many_rounds_closely_and_never_too_early() {
        const ROUNDS: u64 = 100_000;
        let mut snapshot = Snapshot::default();
        for round in 1..=ROUNDS {
            snapshot.horizon = Offset(round);
            snapshot.add_time(Nanos(round));
        }
        assert_eq!(snapshot.times.len(), MAX_TIMES);
        for age in [0, 1, 10, 300, 7000, 50_000] {
            let found = ROUNDS - snapshot.older_than(Duration::from_nanos(age), Nanos(ROUNDS)).0;
            assert!((age..=age + age / 2 + 1).contains(&found), "{found} for {age}");
        }
    }
}
