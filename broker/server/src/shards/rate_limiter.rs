//! The one rate at which a broker sends old records to other brokers.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::time::{self, Instant};

/// After a pause, what the rate allows in this time goes at once.
const BURST: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct RateLimiter {
    bytes_per_second: u64,
    /// When all bytes that were taken are paid for.
    paid_at: Mutex<Instant>,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1),
            paid_at: Mutex::new(Instant::now()),
        }
    }

    /// Waits until so many bytes may be sent. Callers have their turns in the order in which they came.
    pub(crate) async fn take(&self, bytes: u64) {
        let wait = self.book(bytes, Instant::now());
        if bytes > 0 && !wait.is_zero() {
            time::sleep(wait).await;
        }
    }

    fn book(&self, bytes: u64, now: Instant) -> Duration {
        let mut paid_at = self.paid_at.lock().unwrap_or_else(PoisonError::into_inner);
        *paid_at = now.max(*paid_at) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        paid_at.saturating_duration_since(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_share_one_rate_and_a_pause_saves_up_little() {
        let (pace, start) = (RateLimiter::new(1000), Instant::now());
        let wait = |bytes, second| pace.book(bytes, start + Duration::from_secs(second)).as_millis();
        assert_eq!(
            [wait(100, 0), wait(500, 0), wait(1000, 0), wait(0, 1)],
            [0, 500, 1500, 500]
        );
        assert_eq!(wait(600, 60), 500);
    }
}
