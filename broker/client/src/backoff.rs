//! Exponential backoff with a cap and jitter, for retries. It is pure: the caller passes in the random number.

use std::time::Duration;

/// Maximum pause after the first failure. It is short, so that a restarted broker is found again quickly.
const FIRST: Duration = Duration::from_millis(20);

/// Longest pause. With jitter the mean is 1 s, so 10,000 clients of a lost broker make about as many attempts a second.
const LONGEST: Duration = Duration::from_secs(2);

/// The number of doublings after which the pause no longer grows. It keeps the shift in range.
const DOUBLINGS_MAX: u32 = 16;

/// Counts consecutive failed attempts.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// The pause after one more failure. `random` is uniform in `0.0..1.0`: the whole pause is jittered, so that clients
    /// that lost the same broker at the same time do not come back at the same time.
    pub(crate) fn next_pause(&mut self, random: f64) -> Duration {
        let ceiling = FIRST
            .saturating_mul(1 << self.failures.min(DOUBLINGS_MAX))
            .min(LONGEST);
        self.failures = self.failures.saturating_add(1);
        // Pause for at least a quarter of the ceiling, so that no attempt follows immediately.
        ceiling.mul_f64(0.25 + 0.75 * random.clamp(0.0, 1.0))
    }

    /// The number of consecutive failures so far.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    /// Call this when an attempt has succeeded.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_can_be_reset() {
        let mut backoff = Backoff::default();
        let pauses: Vec<_> = (0..12).map(|_| backoff.next_pause(1.0)).collect();
        assert_eq!(pauses[0], FIRST);
        assert_eq!(pauses[1], FIRST * 2);
        assert_eq!(pauses[2], FIRST * 4);
        assert_eq!(pauses[11], LONGEST);
        assert_eq!(backoff.failures(), 12);
        backoff.reset();
        assert_eq!(backoff.next_pause(1.0), FIRST);
    }

    #[test]
    fn jitter_spreads_over_three_quarters_and_never_reaches_zero() {
        let pause = |random| Backoff::default().next_pause(random);
        assert_eq!(pause(0.0), FIRST / 4);
        assert!(pause(0.5) > pause(0.25) && pause(0.5) < pause(0.75));
    }

    #[test]
    fn any_number_of_failures_is_fine() {
        let mut backoff = Backoff { failures: u32::MAX };
        assert_eq!(backoff.next_pause(1.0), LONGEST);
    }
}
