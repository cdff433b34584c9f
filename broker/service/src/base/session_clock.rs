//! The clock for the timers of consumer groups. It is monotonic, and stands still while the process is paused.
//!
//! After a pause the heartbeats of members are still unread. If the pause counted, all sessions would expire at once, and the records
//! of healthy members would be delivered twice.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;

/// The interval at which [`SessionClock::tick`] has to be called.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Time beyond this since the last tick is a pause.
const MAX_STEP: Duration = Duration::from_millis(1250);

/// The last tick, and the clock's reading then.
#[derive(Debug)]
pub(crate) struct SessionClock(ArcSwap<(Instant, Duration)>);

impl SessionClock {
    pub(crate) fn start() -> Self {
        Self(ArcSwap::from_pointee((Instant::now(), Duration::ZERO)))
    }

    pub(crate) fn now(&self) -> Duration {
        self.at(Instant::now())
    }

    /// Shows that the process runs.
    pub(crate) fn tick(&self, now: Instant) {
        self.0.store(Arc::new((now, self.at(now))));
    }

    fn at(&self, now: Instant) -> Duration {
        let (ticked_at, reading) = **self.0.load();
        reading + now.saturating_duration_since(ticked_at).min(MAX_STEP)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_as_one_step() {
        let clock = SessionClock::start();
        let (start, _) = **clock.0.load();
        clock.tick(start + TICK);
        assert_eq!(clock.at(start + 2 * TICK), 2 * TICK);
        assert_eq!(clock.at(start + 60 * TICK), TICK + MAX_STEP);
        clock.tick(start + 60 * TICK);
        assert_eq!(clock.at(start + 61 * TICK), 2 * TICK + MAX_STEP);
    }
}
