//! Limits the rate at which a broker sends old records to other brokers, for moves and for catch-up together.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{self, Instant};

/// After a pause, the bytes that the rate allows in this time may be sent at once.
const BURST: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct RateLimiter {
    bytes_per_second: u64,
    /// The time at which the rate has allowed all bytes that were taken so far.
    allowed_at: Mutex<Instant>,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1),
            allowed_at: Mutex::new(Instant::now()),
        }
    }

    /// Waits until `bytes` may be sent. Callers are served in the order of their calls.
    pub(crate) async fn take(&self, bytes: u64) {
        let wait = self.reserve(bytes, Instant::now());
        if bytes > 0 && !wait.is_zero() {
            time::sleep(wait).await;
        }
    }

    fn reserve(&self, bytes: u64, now: Instant) -> Duration {
        let mut allowed_at = self.allowed_at.lock();
        *allowed_at =
            now.max(*allowed_at) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        allowed_at.saturating_duration_since(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_share_one_rate_and_a_pause_saves_up_little() {
        let rate_limiter = RateLimiter::new(1000);
        let start = Instant::now();
        let wait = |bytes, second| {
            rate_limiter
                .reserve(bytes, start + Duration::from_secs(second))
                .as_millis()
        };
        assert_eq!(
            [wait(100, 0), wait(500, 0), wait(1000, 0), wait(0, 1)],
            [0, 500, 1500, 500]
        );
        assert_eq!(wait(600, 60), 500);
    }
}
