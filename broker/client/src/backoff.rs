//! Exponential backoff with a cap and jitter, for retries.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// The shortest pause after the first failure. It is short, so that a restarted broker is found again quickly.
const FIRST: Duration = Duration::from_millis(10);

/// The shortest pause in the end. The mean is then 1.5 s, so 10,000 clients of a lost broker make under 7,000 attempts a second.
const LAST: Duration = Duration::from_secs(1);

/// Counts consecutive failed attempts.
#[derive(Debug)]
pub(crate) struct Backoff {
    pauses: ExponentialBackoff,
    failures: u32,
}

impl Default for Backoff {
    fn default() -> Self {
        let pauses = ExponentialBuilder::new()
            .with_min_delay(FIRST)
            .with_max_delay(LAST)
            .with_jitter()
            .without_max_times()
            .build();
        Self { pauses, failures: 0 }
    }
}

impl Backoff {
    /// The pause after one more failure. Jitter makes it up to twice as long, so that clients that lost the same broker at the same
    /// time do not come back at the same time.
    pub(crate) fn next_pause(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.pauses.next().unwrap_or(LAST)
    }

    /// The number of consecutive failures so far.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// Call this when an attempt has succeeded.
    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_two_seconds_and_can_be_reset() {
        let mut backoff = Backoff::default();
        let pauses = [(); 100].map(|()| backoff.next_pause());
        assert!(pauses[0] >= FIRST && pauses[0] < pauses[2], "{pauses:?}");
        assert!(pauses[8..].iter().all(|pause| (LAST..=2 * LAST).contains(pause)));
        assert_eq!(backoff.failures(), 100);
        backoff.reset();
        assert!(backoff.next_pause() < 3 * FIRST);
        assert_eq!(backoff.failures(), 1);
    }
}
