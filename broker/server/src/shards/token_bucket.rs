//! The token bucket that limits the rate of publishing on one shard. It is pure: the caller passes the time.
//!
//! A batch passes while the bucket has any token, and may leave it in debt. So a batch of any size passes, and in `t` seconds a shard
//! takes at most the bytes of `t` seconds, of one [`BURST`], and of one batch.

use std::time::{Duration, Instant};

/// A full bucket holds the bytes that the rate allows in this time.
const BURST: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct TokenBucket {
    bytes_per_second: u64,
    /// How long the bucket needs to be full again, counted from `updated`.
    until_full: Duration,
    updated: Instant,
}

/// The bucket is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RateLimited {
    pub(crate) bytes_per_second: u64,
    /// When it has tokens again.
    pub(crate) retry_after: Duration,
}

impl TokenBucket {
    /// A full bucket.
    pub(super) const fn new(bytes_per_second: u64, now: Instant) -> Self {
        Self {
            bytes_per_second,
            until_full: Duration::ZERO,
            updated: now,
        }
    }

    pub(super) const fn bytes_per_second(&self) -> u64 {
        self.bytes_per_second
    }

    /// Takes the tokens for a batch. A refusal takes none.
    pub(super) fn take(&mut self, bytes: u64, now: Instant) -> Result<(), RateLimited> {
        self.until_full = self
            .until_full
            .saturating_sub(now.saturating_duration_since(self.updated));
        self.updated = self.updated.max(now);
        if self.until_full > BURST {
            return Err(RateLimited {
                bytes_per_second: self.bytes_per_second,
                retry_after: self.until_full.saturating_sub(BURST),
            });
        }
        self.until_full = self.until_full.saturating_add(self.time_for(bytes));
        Ok(())
    }

    /// Returns the tokens of a batch that was not stored.
    pub(super) fn refund(&mut self, bytes: u64) {
        self.until_full = self.until_full.saturating_sub(self.time_for(bytes));
    }

    fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_nanos(
            bytes
                .saturating_mul(1_000_000_000)
                .div_ceil(self.bytes_per_second.max(1)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_the_rate_whatever_the_size_of_its_batches() {
        const RATE: u64 = 100_000;
        for batch in [70, 4096, RATE, 7 * RATE] {
            let start = Instant::now();
            // A pause saves up no more than the burst.
            let (mut bucket, mut now) = (TokenBucket::new(RATE, start), start + Duration::from_secs(3600));
            let (end, mut taken) = (now + Duration::from_secs(100), 0);
            while now <= end {
                match bucket.take(batch, now) {
                    Ok(()) => taken += batch,
                    Err(limited) => now += limited.retry_after,
                }
            }
            assert!(
                (101 * RATE..=101 * RATE + batch).contains(&taken),
                "{taken} with batches of {batch}"
            );
        }
    }

    #[test]
    fn refusals_and_batches_that_are_not_stored_cost_nothing() {
        let now = Instant::now();
        let mut bucket = TokenBucket::new(1000, now);
        let limited = Err(RateLimited {
            bytes_per_second: 1000,
            retry_after: Duration::from_secs(2),
        });
        assert_eq!(
            [3000, 500, 500].map(|bytes| bucket.take(bytes, now)),
            [Ok(()), limited, limited]
        );
        bucket.refund(3000);
        assert_eq!([3000, 1].map(|bytes| bucket.take(bytes, now)), [Ok(()), limited]);
    }
}
