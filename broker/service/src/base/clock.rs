//! The broker's clock: the wall time of the machine, and how long the process has run.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use felix_wire::Nanos;

/// Wall time is read at each call, so a corrected clock or a suspended machine shows at once. It may go backwards; shards keep the times
/// of their records monotonic themselves.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: Instant,
    wall: fn() -> SystemTime,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self::on(SystemTime::now)
    }

    fn on(wall: fn() -> SystemTime) -> Self {
        let started = Instant::now();
        Self { started, wall }
    }

    /// Nanoseconds since 1970.
    pub fn now(&self) -> Nanos {
        let since_1970 = (self.wall)().duration_since(UNIX_EPOCH).unwrap_or_default();
        Nanos(u64::try_from(since_1970.as_nanos()).unwrap_or(u64::MAX))
    }

    /// How long the process has run, by the monotonic clock.
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use super::*;

    #[test]
    fn a_corrected_wall_clock_counts_at_once_in_both_directions() {
        static SECONDS: AtomicU64 = AtomicU64::new(0);
        let clock = Clock::on(|| UNIX_EPOCH + Duration::from_secs(SECONDS.load(Relaxed)));
        for seconds in [1_000_000, 1_007_200, 1_000_001] {
            SECONDS.store(seconds, Relaxed);
            assert_eq!(clock.now(), Nanos(seconds * 1_000_000_000));
        }
        assert!(clock.uptime() < Duration::from_secs(7200));
    }
}
