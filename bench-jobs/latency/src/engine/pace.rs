//! Flow control of the benchmark: publishers stay within a fixed number of records of the slowest subscriber.
//!
//! Each subscriber passes a mark at a fixed interval of records. Once all have passed a mark, that is reported to the publishers: by a
//! call, or by a datagram if they are in another process. It works the same for every target, so that none is measured while it drops
//! records or fills queues.

use std::net::UdpSocket;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use tokio::sync::Notify;

/// Default timeout for a measurement in which nothing arrives.
pub const STALL: Duration = Duration::from_secs(10);

/// Number of progress reports per window of records in flight.
const REPORTS_IN_FLIGHT: u64 = 8;

/// Maximum number of marks that some subscribers have passed and others have not.
const MARKS: usize = 64;

// The slowest and the fastest subscriber are at most one window apart, so that many marks are enough.
const _: () = assert!(MARKS as u64 > 2 * REPORTS_IN_FLIGHT);

/// Returns the number of records between two marks, for a given limit of records in flight.
pub fn step(in_flight: u64) -> u64 {
    (in_flight / REPORTS_IN_FLIGHT).max(1)
}

/// The publisher's side.
pub struct Pace {
    admitted: AtomicU64,
    delivered: AtomicU64,
    moved: Notify,
    in_flight: u64,
    stall: Duration,
}

impl Pace {
    /// Lets publishers be a limited number of records ahead of the slowest subscriber. They fail if nothing arrives for `stall`.
    pub fn new(in_flight: u64, stall: Duration) -> Self {
        Self {
            admitted: AtomicU64::new(0),
            delivered: AtomicU64::new(0),
            moved: Notify::new(),
            in_flight,
            stall,
        }
    }

    /// Records that all subscribers have received this many records.
    pub fn reached(&self, records: u64) {
        self.delivered.fetch_max(records, Ordering::SeqCst);
        self.moved.notify_waiters();
    }

    /// The records that publishers have begun to send.
    pub fn admitted(&self) -> u64 {
        self.admitted.load(Ordering::Relaxed)
    }

    /// Waits until the limit allows this many more records.
    pub(super) async fn admit(&self, records: u64) -> anyhow::Result<()> {
        // Relaxed is enough: no other memory depends on this count.
        let sent = self.admitted.fetch_add(records, Ordering::Relaxed) + records;
        while !self.allows(sent) {
            let mut moved = pin!(self.moved.notified());
            moved.as_mut().enable();
            if self.allows(sent) {
                break;
            }
            if tokio::time::timeout(self.stall, moved).await.is_err() {
                bail!("nothing arrived for {} s", self.stall.as_secs());
            }
        }
        Ok(())
    }

    fn allows(&self, sent: u64) -> bool {
        sent.saturating_sub(self.delivered.load(Ordering::SeqCst)) <= self.in_flight
    }
}

/// Where the progress of the slowest subscriber is reported.
pub enum Report {
    /// To publishers in this process.
    Here(Arc<Pace>),
    /// To a publisher's process.
    There(UdpSocket),
}

impl Report {
    fn send(&self, records: u64) {
        match self {
            Self::Here(pace) => pace.reached(records),
            // A lost report is superseded by the next. If it was the last, the publisher's wait times out.
            Self::There(socket) => drop(socket.send(&records.to_le_bytes())),
        }
    }
}

/// The subscribers' side.
pub struct Marks {
    passed: [AtomicU32; MARKS],
    subscribers: u32,
    step: u64,
    report: Report,
}

impl Marks {
    /// Reports each time that all `subscribers` have received another `step` records.
    pub fn new(subscribers: usize, step: u64, report: Report) -> Self {
        Self {
            passed: std::array::from_fn(|_| AtomicU32::new(0)),
            subscribers: u32::try_from(subscribers).unwrap_or(u32::MAX),
            step,
            report,
        }
    }

    /// Advances one subscriber from `before` records to `now`.
    pub fn moved(&self, before: u64, now: u64) {
        for mark in before / self.step..now / self.step {
            let place = &self.passed[(mark % MARKS as u64) as usize];
            // Each subscriber passes marks in order, so when all have passed one, all have passed the earlier ones.
            if place.fetch_add(1, Ordering::AcqRel) + 1 == self.subscribers {
                place.store(0, Ordering::Release);
                self.report.send((mark + 1) * self.step);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn publishers_go_as_far_as_the_slowest_subscriber_allows() {
        let pace = Arc::new(Pace::new(10, STALL));
        let marks = Marks::new(2, 5, Report::Here(pace.clone()));
        pace.admit(10).await.unwrap();
        marks.moved(0, 9);
        assert!(!pace.allows(11), "the other has nothing yet");
        marks.moved(0, 4);
        marks.moved(4, 5);
        assert!(pace.allows(15) && !pace.allows(16));
        marks.moved(9, 11);
        marks.moved(5, 12);
        pace.admit(10).await.unwrap();
    }

    #[test]
    fn marks_are_used_again() {
        let pace = Arc::new(Pace::new(1, STALL));
        let marks = Marks::new(3, 1, Report::Here(pace.clone()));
        for record in 0..10 * MARKS as u64 {
            for _ in 0..3 {
                assert!(!pace.allows(record + 2));
                marks.moved(record, record + 1);
            }
            assert!(pace.allows(record + 2));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_an_error() {
        let failed = Pace::new(1, STALL).admit(2).await.unwrap_err();
        assert!(failed.to_string().contains("nothing arrived"), "{failed}");
    }
}
