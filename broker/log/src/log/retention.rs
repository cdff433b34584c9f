//! Decides when a segment is closed, and when it is removed.

use std::time::Duration;

use felix_wire::Nanos;

use crate::base::{machine::Machine, sizes::Sizes};

/// A segment holds about an eighth of what retention keeps, so a log keeps about an eighth more than it has to.
const PARTS: u32 = 8;

/// What a log keeps. A segment is removed when either limit allows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// A segment is removed when its last batch has reached this age.
    pub age: Duration,
    /// A segment is removed when the later segments hold at least this many bytes, apart from
    /// [those beside the records](crate::LogListener::bytes_beside_records).
    pub bytes: Option<u64>,
    /// Whether `age` spares the records from the [first unfinished one](crate::LogListener::first_unfinished) on, and those from
    /// the first [unfinished batch](crate::LogListener::is_unfinished) on. `bytes` never does.
    pub keeps_unfinished: bool,
}

/// The wall clock and the monotonic clock, read at the same moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClockReading {
    wall: Nanos,
    pub(crate) monotonic: Duration,
}

impl ClockReading {
    pub(crate) fn now(machine: &dyn Machine) -> Self {
        Self {
            wall: machine.wall_time(),
            monotonic: machine.monotonic_time(),
        }
    }

    /// The age of an event at the wall time `time`. `None` if that lies in the future.
    pub(crate) fn age_of(self, time: Nanos) -> Option<Age> {
        Age::by_wall_time(time, self.wall, self.monotonic)
    }

    /// The age of a batch that another broker may have stamped long ago. The wall clock may have jumped between this reading and
    /// the later reading `now`. The one that makes the batch younger is used, so that no jump removes it early.
    pub(crate) fn age_of_replicated(self, time: Nanos, now: Self) -> Age {
        let passed = now.monotonic.saturating_sub(self.monotonic).as_nanos() as u64;
        let wall = now.wall.min(Nanos(self.wall.0.saturating_add(passed)));
        Self { wall, ..now }
            .age_of(time)
            .unwrap_or_else(|| Age::zero(now.monotonic))
    }
}

/// An age that grows with the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Age {
    known_at: Duration,
    then: Duration,
}

impl Age {
    pub(crate) const fn zero(now: Duration) -> Self {
        Self {
            known_at: now,
            then: Duration::ZERO,
        }
    }

    /// An unknown age. It exceeds every limit.
    pub(crate) const UNKNOWN: Self = Self {
        known_at: Duration::ZERO,
        then: Duration::MAX,
    };

    /// The age of an event at the wall time `time`, which may precede a restart. `None` if that lies in the future.
    pub(crate) fn by_wall_time(time: Nanos, wall_now: Nanos, now: Duration) -> Option<Self> {
        let then = Duration::from_nanos(wall_now.0.checked_sub(time.0)?);
        Some(Self { known_at: now, then })
    }

    pub(crate) const fn at(self, now: Duration) -> Duration {
        self.then.saturating_add(now.saturating_sub(self.known_at))
    }
}

impl Retention {
    /// The size at which a segment is closed. Segments grow with their log, so that a shorter retention can always free most of it.
    /// A log far above its limit, as a compacted one may be, gets larger ones, because removing many small ones is slower than writing them.
    pub(crate) fn segment_bytes(&self, log_bytes: u64, sizes: &Sizes) -> u64 {
        let by_limit = self.bytes.unwrap_or(u64::MAX).max(log_bytes / 4) / u64::from(PARTS);
        (log_bytes / 4)
            .min(by_limit)
            .clamp(sizes.smallest_segment, sizes.largest_segment)
    }

    /// Whether the last segment has to be closed if its first batch has this `age`.
    pub(crate) fn closes(&self, age: Duration) -> bool {
        age >= self.age / PARTS
    }

    /// Whether a segment has to be removed if its last batch has this `age`, and the later segments hold `later_bytes`.
    pub(crate) fn removes(&self, age: Duration, later_bytes: u64) -> bool {
        age >= self.age || self.bytes.is_some_and(|bytes| later_bytes >= bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn what_is_asked_for_is_kept() {
        let retention = Retention {
            age: HOUR,
            bytes: Some(100),
            keeps_unfinished: false,
        };
        assert!(!retention.removes(HOUR - Duration::from_secs(1), 99));
        assert!(retention.removes(HOUR, 0) && retention.removes(Duration::ZERO, 100));
    }

    #[test]
    fn no_jump_of_the_clock_makes_a_replicated_batch_older() {
        let at = |wall: u32, monotonic: u32| ClockReading {
            wall: Nanos((wall * HOUR).as_nanos() as u64),
            monotonic: monotonic * HOUR,
        };
        let age = |now: ClockReading| {
            at(100, 0)
                .age_of_replicated(at(98, 0).wall, now)
                .at(now.monotonic)
        };
        let ages = [at(101, 1), at(900, 1), at(99, 1), at(50, 1)].map(age);
        assert_eq!(ages, [3 * HOUR, 3 * HOUR, HOUR, Duration::ZERO]);
    }

    #[test]
    fn segments_grow_with_their_log_and_stay_a_part_of_its_limit() {
        let sizes = Sizes::new(1 << 40, 1 << 30);
        let size = |bytes, log| {
            Retention {
                age: HOUR,
                bytes,
                keeps_unfinished: false,
            }
            .segment_bytes(log, &sizes)
                >> 20
        };
        assert_eq!(
            [size(None, 0), size(None, 40 << 20), size(None, 1 << 40)],
            [1, 10, 64]
        );
        assert_eq!(
            [64 << 20, 320 << 20].map(|log| size(Some(16 << 20), log)),
            [2, 10]
        );
    }
}
