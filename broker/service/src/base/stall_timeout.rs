//! A minimum-throughput timeout. It ends a client that blocks others while it transfers too little: a subscription that publishers
//! wait for, a batch that does not arrive, or acks that are not read.

use std::time::Duration;

use tokio::time::{self, Instant};

use super::pool::Pool;

/// How long a batch may make no progress.
pub const BATCH_TIMEOUT: Duration = Duration::from_secs(30);
/// While other publishers wait for memory, a batch has to arrive at this rate, in bytes a second. Otherwise a client could begin many
/// batches, finish none, and hold up all others.
pub const MIN_BATCH_THROUGHPUT: u64 = 128 << 10;
/// How long a batch may arrive more slowly than that.
pub const BATCH_GRACE: Duration = Duration::from_secs(1);
/// How often the progress of a batch is checked.
pub const BATCH_CHECK: Duration = Duration::from_millis(250);
/// Minimum throughput, in bytes a second, of a subscription that makes publishers wait, by its policy or by the memory that it
/// holds.
pub const MIN_BLOCKING_THROUGHPUT: u64 = 16 << 10;
/// Number of polls within one timeout.
const POLLS: u32 = 4;

/// The timeout for one client. It runs only while the client blocks others, and a byte now and then does not reset it.
#[derive(Debug)]
pub struct StallTimeout {
    /// How long the client may block others without transferring enough.
    limit: Duration,
    /// The minimum throughput, in bytes a second.
    min_throughput: u64,
    /// When the current period of blocking began, and how many bytes had been transferred by then.
    since: Option<(Instant, u64)>,
}

impl StallTimeout {
    /// It expires after `limit` with fewer than `min_throughput` bytes a second.
    pub const fn new(limit: Duration, min_throughput: u64) -> Self {
        Self {
            limit,
            min_throughput,
            since: None,
        }
    }

    /// Records whether the client blocks others now, and how many bytes it has transferred in all. Returns whether the timeout has
    /// expired.
    pub fn record(&mut self, now: Instant, is_blocking: bool, transferred: u64) -> bool {
        if !is_blocking {
            self.since = None;
            return false;
        }
        let Some((since, before)) = self.since else {
            self.since = Some((now, transferred));
            return false;
        };
        let waited = now.duration_since(since);
        if waited < self.limit {
            return false;
        }
        let owed = (waited.as_secs_f64() * self.min_throughput as f64) as u64;
        self.since = Some((now, transferred));
        transferred - before < owed
    }

    /// Polls periodically until the client blocks nobody or the timeout expires, and returns whether it has expired. `poll` returns
    /// the arguments for [`Self::record`].
    pub async fn watch(&mut self, mut poll: impl FnMut() -> (bool, u64)) -> bool {
        loop {
            time::sleep(self.limit / POLLS).await;
            let (is_blocking, transferred) = poll();
            if self.record(Instant::now(), is_blocking, transferred) {
                return true;
            }
            if !is_blocking {
                return false;
            }
        }
    }

    /// Like [`Self::watch`], but completes only when the timeout expires.
    pub async fn expired(mut self, mut poll: impl FnMut() -> (bool, u64)) {
        while !self.watch(&mut poll).await {}
    }
}

/// The timeout of a batch that is arriving, for both protocols. It may take any time while it makes progress and nobody needs its memory.
#[derive(Debug)]
pub struct BatchTimeout {
    begun: Instant,
    /// When bytes last arrived, and how many there were in all.
    progress: (Instant, usize),
    /// [`Pool::shortages`] at the last check.
    shortages: Option<usize>,
}

impl BatchTimeout {
    /// For a batch that begins to arrive now.
    pub const fn new(now: Instant) -> Self {
        Self {
            begun: now,
            progress: (now, 0),
            shortages: None,
        }
    }

    /// Records how many bytes have arrived in all. Returns whether the batch is to be given up. It holds memory of `pool`.
    pub fn record(&mut self, now: Instant, bytes: usize, pool: Option<&Pool>) -> bool {
        if bytes > self.progress.1 {
            self.progress = (now, bytes);
        }
        let age = now - self.begun;
        let before = std::mem::replace(&mut self.shortages, pool.map(Pool::shortages));
        // Streams that shed refuse their publishers, which then do not wait. A brief shortage is no reason to end a young batch.
        let has_displaced = age >= BATCH_TIMEOUT && before != self.shortages;
        let is_needed = has_displaced || pool.is_some_and(Pool::is_short);
        let owed = age.saturating_sub(BATCH_GRACE).as_secs_f64() * MIN_BATCH_THROUGHPUT as f64;
        now - self.progress.0 >= BATCH_TIMEOUT || (is_needed && (bytes as f64) < owed)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use super::*;

    /// The second in which a batch is given up, if `arrived` gives its bytes by each second.
    fn given_up(pool: &Pool, arrived: impl Fn(usize) -> usize) -> Option<usize> {
        let start = Instant::now();
        let mut timeout = BatchTimeout::new(start);
        (1..600).find(|&second| {
            timeout.record(
                start + Duration::from_secs(second as u64),
                arrived(second),
                Some(pool),
            )
        })
    }

    #[test]
    fn a_batch_may_take_any_time_while_it_makes_progress() {
        let pool = Pool::new(1);
        assert_eq!(given_up(&pool, |second| 1000 * second), None);
        assert_eq!(given_up(&pool, |second| 1000 * second.min(50)), Some(80));
    }

    #[test]
    fn a_slow_batch_cannot_keep_memory_that_others_need() {
        let all = Pool::new(1);
        let own = all.part(1);
        let _held = own.try_acquire().unwrap();
        let beside_refusals = |second| {
            assert!(all.try_acquire().is_none());
            second
        };
        assert_eq!(given_up(&own, beside_refusals), Some(30));
        let waiting = pin!(all.acquire(1));
        assert!(waiting.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(given_up(&own, |second| second), Some(2));
        assert_eq!(given_up(&own, |second| second * (128 << 10)), None);
        assert_eq!(
            given_up(&own, |_| 3 << 20),
            Some(26),
            "a pause after much has come"
        );
    }

    #[test]
    fn it_expires_when_too_little_was_transferred_and_not_before() {
        let start = Instant::now();
        let second = |seconds| start + Duration::from_secs(seconds);
        let mut stall_timeout = StallTimeout::new(Duration::from_secs(10), 16 << 10);
        assert!(!stall_timeout.record(second(0), true, 0));
        assert!(!stall_timeout.record(second(9), true, 0));
        assert!(
            !stall_timeout.record(second(10), true, 160 << 10),
            "it has the minimum throughput"
        );
        assert!(!stall_timeout.record(second(15), true, 160 << 10));
        assert!(
            stall_timeout.record(second(20), true, (160 << 10) + 1),
            "a byte is not enough"
        );
    }

    #[test]
    fn it_restarts_when_the_client_blocks_nobody() {
        let start = Instant::now();
        let second = |seconds| start + Duration::from_secs(seconds);
        let mut stall_timeout = StallTimeout::new(Duration::from_secs(10), 16 << 10);
        assert!(!stall_timeout.record(second(0), true, 0));
        assert!(!stall_timeout.record(second(9), false, 0));
        assert!(!stall_timeout.record(second(11), true, 0));
        assert!(!stall_timeout.record(second(20), true, 0));
        assert!(stall_timeout.record(second(21), true, 0));
    }
}
