//! [`Times`]: when the records of a snapshot were appended. Its parts do not keep the append time of each record.

use alloc::vec::Vec;
use core::time::Duration;

use felix_wire::{Nanos, Offset};

/// Maximum number of entries that a snapshot keeps.
pub(super) const MAX_TIMES: usize = 512;
/// Maximum number of entries while a round indexes its backlog, and does not know yet which records stay.
const MAX_INDEXED: usize = 1 << 14;
/// Younger records are dated no more precisely than those of this age. The log has their exact times for a while.
const MIN_AGE: Duration = Duration::from_secs(60);
/// The unit of the tolerance in [`Times::thin`] is a record's age divided by this.
const TOLERANCE_PARTS: u128 = 1 << 16;

/// Offsets and times, both rising. All records below each offset were appended by its time. So an entry that is dropped only makes
/// records look younger: no deletion expires early, and no search by time skips a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Times(pub(super) Vec<(Offset, Nanos)>);

impl Times {
    /// An offset below which all records were appended before `time`.
    pub(super) fn before(&self, time: Nanos) -> Offset {
        let earlier = &self.0[..self.0.partition_point(|(_, own)| *own < time)];
        earlier.last().map_or(Offset::ZERO, |(offset, _)| *offset)
    }

    /// An offset below which all records are at least this old.
    pub(super) fn older_than(&self, age: Duration, now: Nanos) -> Offset {
        let latest = u128::from(now.0).checked_sub(age.as_nanos());
        latest.map_or(Offset::ZERO, |latest| {
            self.before(Nanos((latest as u64).saturating_add(1)))
        })
    }

    /// Notes that all records below `end` were appended by `time`.
    pub(super) fn add(&mut self, end: Offset, time: Nanos) {
        match self.0.last_mut() {
            Some((last_end, _)) if *last_end >= end => {}
            Some((last_end, last_time)) if *last_time >= time => *last_end = end,
            Some(_) | None => self.0.push((end, time)),
        }
        if self.0.len() >= MAX_INDEXED {
            self.thin(MAX_INDEXED / 2);
        }
    }

    /// The offset of the first entry, which is never dropped.
    pub(super) fn first(&self) -> Offset {
        self.0.first().map_or(Offset::ZERO, |(end, _)| *end)
    }

    /// The offset of the last entry.
    pub(super) fn end(&self) -> Offset {
        self.0.last().map_or(Offset::ZERO, |(end, _)| *end)
    }

    /// Whether an entry lies above `offset`.
    pub(super) fn covers(&self, offset: Offset) -> bool {
        self.0.last().is_some_and(|(end, _)| *end > offset)
    }

    /// Copies the entry of `all` that dates `offset`, unless it is here already.
    pub(super) fn copy_entry(&mut self, all: &Self, offset: Offset) {
        if let Some(entry) = all.0.get(all.0.partition_point(|(end, _)| *end <= offset))
            && let Err(index) = self.0.binary_search(entry)
        {
            self.0.insert(index, *entry);
        }
    }

    /// Drops entries until at most `most` are left, which is at least 2. What is left dates each record to the same part of its age.
    pub(super) fn thin(&mut self, most: usize) {
        let times = &mut self.0;
        let mut tolerance = 1;
        while times.len() > most {
            let last = times.len() - 1;
            let mut kept = 1;
            for index in 1..last {
                let before = times[kept - 1].1;
                let after = times[index + 1].1;
                let age = u128::from(times[last].1.0 - before.0) + MIN_AGE.as_nanos();
                if u128::from(after.0 - before.0) * TOLERANCE_PARTS > age * tolerance {
                    times[kept] = times[index];
                    kept += 1;
                }
            }
            times.drain(kept..last);
            tolerance += tolerance / 4 + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn few_times_date_a_day_closely_and_never_too_early() {
        const SECONDS: u64 = 86_400;
        let mut times = Times::default();
        for second in 1..=SECONDS {
            times.add(Offset(second), Nanos(second * SECOND));
            if second % 600 == 0 {
                times.thin(MAX_TIMES);
            }
        }
        assert!(times.0.len() <= MAX_TIMES);
        for age in [0, 1, 10, 300, 7000, 50_000] {
            let found = SECONDS - times.before(Nanos((SECONDS - age) * SECOND + 1)).0;
            assert!(
                (age..=age + (age + 60) / 20).contains(&found),
                "{found} for {age}"
            );
        }
    }

    #[test]
    fn a_pause_between_two_floods_is_kept_exactly() {
        let mut times = Times::default();
        for number in 1..=40_000 {
            let pause = if number > 20_000 { 5 * SECOND } else { 0 };
            times.add(Offset(number), Nanos(number * 100_000 + pause));
        }
        times.thin(MAX_TIMES);
        assert_eq!(times.before(Nanos(4 * SECOND)), Offset(20_000));
    }
}
