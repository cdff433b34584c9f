//! Decides since when a subscriber with the policy `block` hangs, by the reports that it owes. It has no IO and no clock.
//!
//! A subscriber hangs in all shards at once, but a publisher meets them one after the other, also at different brokers. If each timeout
//! began only then, they would add up.

use std::time::Duration;

use felix_wire::READ_REPORT_BYTES;
use tokio::time::Instant;

/// A client grants new credit when it has read 16 KiB of batches, unless it has done so within the interval. This allows for frame headers.
const REPORT_BYTES: u64 = 32 << 10;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// What a subscription was sent since its client has last granted credit.
pub(super) struct Unreported {
    reported_at: Instant,
    /// The bytes that had been sent by then, and by the end of the interval.
    sent_at_report: u64,
    sent_in_interval: u64,
    /// Since when it would have reported if it had read.
    owed_at: Option<Instant>,
}

impl Unreported {
    /// The client has granted credit. Here and below, `sent` counts all bytes of the subscription.
    pub(super) const fn new(now: Instant, sent: u64) -> Self {
        Self {
            reported_at: now,
            sent_at_report: sent,
            sent_in_interval: sent,
            owed_at: None,
        }
    }

    pub(super) fn record_write(&mut self, now: Instant, sent: u64) {
        if now < self.reported_at + REPORT_INTERVAL {
            self.sent_in_interval = sent;
        }
        let owes_read_report = sent - self.sent_at_report >= READ_REPORT_BYTES;
        if owes_read_report || sent - self.sent_in_interval >= REPORT_BYTES {
            self.owed_at.get_or_insert(now);
        }
    }

    /// Records that the credit is used up, and returns from when on the client counts as hung.
    pub(super) fn record_exhaustion(&mut self, now: Instant, timeout: Duration) -> Instant {
        *self.owed_at.get_or_insert(now) + timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second from which a client hangs that is sent 100 KB at each of these seconds. The last write uses up its credit.
    fn hangs_from(writes: &[u64]) -> u64 {
        let start = Instant::now();
        let mut unreported = Unreported::new(start, 0);
        let mut now = start;
        for (count, second) in (1..).zip(writes) {
            now = start + Duration::from_secs(*second);
            unreported.record_write(now, count * 100_000);
        }
        (unreported.record_exhaustion(now, Duration::from_secs(20)) - start).as_secs()
    }

    #[test]
    fn the_timeout_runs_while_publishers_wait_for_another_shard() {
        assert_eq!(hangs_from(&[2, 3, 22, 23]), 22);
        assert_eq!(hangs_from(&[0, 0, 0, 20]), 20);
    }

    #[test]
    fn time_without_anything_to_read_does_not_count() {
        assert_eq!(hangs_from(&[3600, 3601]), 3620);
    }

    #[test]
    fn a_client_that_may_have_read_everything_gets_the_whole_timeout() {
        assert_eq!(hangs_from(&[0, 0, 3600, 3601]), 3620);
    }
}
