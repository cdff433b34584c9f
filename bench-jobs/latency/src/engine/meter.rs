//! Verifies, counts and times the deliveries of subscribers.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::arrivals::Arrivals;
use super::audience::{Audience, Routing};
use super::load::Load;
use super::pace::Marks;
use super::payload::{Pattern, Stamp};
use super::verify::{Faults, Verifier};
use crate::clock::now_ns;

/// The clock is read once for this many records that arrive together, rounded up to the end of a batch.
pub(super) const RECORDS_PER_CLOCK: u32 = 64;

/// Largest latency that the histogram records, in ns: ten minutes. Longer ones are clamped to it.
const LATENCY_MAX_NS: u64 = 600_000_000_000;

/// A histogram of nanoseconds with three significant digits.
pub fn latency_histogram() -> Histogram<u64> {
    // The bounds are constants that the library accepts.
    Histogram::new_with_bounds(1, LATENCY_MAX_NS, 3)
        .unwrap_or_else(|_| Histogram::new(3).expect("3 digits are allowed"))
}

/// The period that is measured, in ns of the machine's monotonic clock, which all processes share.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Window {
    /// The first instant of the window.
    pub begin_ns: u64,
    /// The first instant after the window.
    pub end_ns: u64,
}

impl Window {
    /// Whether this instant is in the window.
    pub fn contains(&self, now_ns: u64) -> bool {
        (self.begin_ns..self.end_ns).contains(&now_ns)
    }

    /// The length of the window.
    pub fn seconds(&self) -> f64 {
        self.end_ns.saturating_sub(self.begin_ns) as f64 / 1e9
    }
}

/// Which deliveries count for the results. The others are still verified.
#[derive(Clone, Copy, Debug)]
pub enum Counted {
    /// Those that arrive in a window.
    In(Window),
    /// Records from this sequence number on are measured. Earlier ones are the warm-up.
    From(u64),
}

/// What the subscribers of a process share.
pub struct Shared {
    /// Which subscriber is to get which record.
    pub audience: Audience,
    /// Which deliveries count for the figures.
    pub counted: Counted,
    /// Reports the progress of the slowest subscriber to the publishers.
    pub marks: Marks,
    /// Counts the deliveries of all subscribers.
    pub arrivals: Arrivals,
    /// The pattern of the values.
    pub pattern: Arc<Pattern>,
    /// What is published.
    pub load: Load,
    /// Whether latencies are recorded.
    pub timed: bool,
    /// Ends the subscribers' tasks.
    pub stop: CancellationToken,
}

/// How the deliveries of a subscriber are verified.
enum Check {
    Alone(Verifier),
    /// Together with those of the other members, so that a record which two of them get is found.
    InGroup(Arc<Mutex<Verifier>>),
}

impl Check {
    #[inline]
    fn with<T>(&mut self, use_it: impl FnOnce(&mut Verifier) -> T) -> T {
        match self {
            Self::Alone(verifier) => use_it(verifier),
            Self::InGroup(verifier) => use_it(&mut verifier.lock()),
        }
    }
}

/// Counts what one subscriber gets.
pub struct Meter {
    shared: Arc<Shared>,
    check: Check,
    latency: Option<Histogram<u64>>,
    /// The publishers in this pod. The records of others carry the time of another clock, and do not wait for this subscriber.
    own_publishers: Range<u32>,
    received_bytes: u64,
    /// Records of publishers in other pods.
    remote: u64,
    /// How many of those are in `reported`.
    remote_reported: u64,
    /// Records that gaps have reported.
    dropped: u64,
    counted_bytes: u64,
    last_ns: u64,
    /// Records that have been reported to the shared counters.
    reported: u64,
    /// The last reading of the clock in [`Self::next`].
    clock_ns: u64,
    /// The deliveries that may still use that reading.
    clock_uses_left: u32,
}

/// The totals of all subscribers of a run.
#[derive(Deserialize, Serialize)]
pub struct Totals {
    /// Value bytes of the deliveries that count.
    pub counted_bytes: u64,
    /// The same for each subscriber.
    pub counted_bytes_of_each: Vec<u64>,
    /// When the last of those deliveries arrived.
    pub last_ns: u64,
    /// Their latency from publish to delivery, in ns; empty if latencies are not recorded.
    #[serde(with = "crate::pods::histogram")]
    pub latency: Histogram<u64>,
    /// Records that arrived in all.
    pub records: u64,
    /// The same for each subscriber.
    pub records_of_each: Vec<u64>,
    /// Records of other runs or topics.
    pub foreign: u64,
    /// What the verification of the deliveries has found.
    pub faults: Faults,
}

impl Meter {
    /// The meters of this many subscribers, idle ones included.
    pub(super) fn for_each(subscribers: usize, shared: &Arc<Shared>) -> Vec<Self> {
        let verifier = || Verifier::new(shared.pattern.clone(), shared.load.publishers);
        let group = match shared.audience.routing {
            Routing::Group => Some(Arc::new(Mutex::new(verifier().in_any_order()))),
            Routing::Keyed(keys) => Some(Arc::new(Mutex::new(verifier().with_keys(keys)))),
            Routing::Broadcast | Routing::Topics(_) => None,
        };
        let meter = |number| Self {
            shared: shared.clone(),
            check: match &group {
                Some(group) => Check::InGroup(group.clone()),
                None => Check::Alone(verifier().of_topic(shared.audience.topic_of(number))),
            },
            latency: (shared.timed && number < shared.audience.subscribers).then(latency_histogram),
            own_publishers: shared.load.own_publishers(),
            received_bytes: 0,
            remote: 0,
            remote_reported: 0,
            dropped: 0,
            counted_bytes: 0,
            last_ns: 0,
            reported: 0,
            clock_ns: 0,
            clock_uses_left: 0,
        };
        (0..subscribers).map(meter).collect()
    }

    /// Awaits a delivery of a client that hands out single records, and returns it with the time of its arrival. It reports
    /// progress, and reads the clock once for the records that arrive together.
    pub async fn next<T>(&mut self, delivery: impl Future<Output = T>) -> (T, u64) {
        let mut delivery = pin!(delivery);
        let waiting = poll_fn(|context| {
            let polled = delivery.as_mut().poll(context);
            if polled.is_pending() || self.clock_uses_left == 0 {
                self.report_progress();
                self.clock_uses_left = 0;
            }
            polled
        });
        let delivered = waiting.await;
        if self.clock_uses_left == 0 {
            self.clock_ns = now_ns();
            self.clock_uses_left = RECORDS_PER_CLOCK;
        }
        self.clock_uses_left -= 1;
        (delivered, self.clock_ns)
    }

    /// A record arrived.
    #[inline]
    pub fn record(&mut self, shard: u32, value: &[u8], now_ns: u64) {
        if let Some(stamp) = self.check.with(|verifier| verifier.take(shard, value)) {
            self.verified(stamp, value, now_ns);
        }
    }

    /// A record of [`Routing::Keyed`] arrived.
    #[inline]
    pub fn keyed_record(&mut self, shard: u32, key: Option<&[u8]>, value: &[u8], now_ns: u64) {
        if let Some(stamp) = self.check.with(|verifier| verifier.take_keyed(shard, key, value)) {
            self.verified(stamp, value, now_ns);
        }
    }

    #[inline]
    fn verified(&mut self, stamp: Stamp, value: &[u8], now_ns: u64) {
        // A record that a pause has delayed until after the window still has its latency counted.
        let (counts, was_due) = match self.shared.counted {
            Counted::In(window) => (window.contains(now_ns), window.contains(stamp.intended_ns)),
            Counted::From(first) => (stamp.sequence >= first, false),
        };
        self.received_bytes += value.len() as u64;
        if counts {
            self.counted_bytes += value.len() as u64;
            self.last_ns = now_ns;
        }
        if !self.own_publishers.contains(&stamp.publisher) {
            self.remote += 1;
        } else if (counts || was_due)
            && let Some(latency) = &mut self.latency
        {
            latency.saturating_record(now_ns.saturating_sub(stamp.intended_ns).max(1));
        }
    }

    /// Records a gap, by which the broker reports dropped records.
    pub fn gap(&mut self, records: u64) {
        self.dropped += records;
        self.check.with(|verifier| verifier.gap(records));
    }

    /// Reports the arrivals since the last call to the shared counters and the publishers.
    pub fn report_progress(&mut self) {
        let accounted = self.received() + self.dropped;
        let more = accounted - self.reported;
        if more == 0 {
            return;
        }
        let of_all = self.shared.arrivals.add(more);
        // The marks count the records that this pod has published.
        let own_before = self.reported - self.remote_reported;
        let own_now = accounted - self.remote;
        let marks = &self.shared.marks;
        match self.shared.audience.routing {
            Routing::Broadcast => marks.moved(own_before, own_now),
            Routing::Topics(topics) => marks.moved(own_before * topics, own_now * topics),
            Routing::Group | Routing::Keyed(_) => marks.moved(of_all - more, of_all),
        }
        self.reported = accounted;
        self.remote_reported = self.remote;
    }

    /// What this subscriber shares with the others.
    pub fn shared(&self) -> Arc<Shared> {
        self.shared.clone()
    }

    /// Bytes of a value.
    pub fn value_bytes(&self) -> usize {
        self.shared.load.value_bytes
    }

    fn received(&self) -> u64 {
        self.received_bytes / self.value_bytes() as u64
    }
}

impl Totals {
    /// Adds those of another pod. `last_ns` stays that of this pod's clock.
    #[must_use]
    pub fn plus(mut self, other: Self) -> Self {
        self.counted_bytes += other.counted_bytes;
        self.counted_bytes_of_each.extend(other.counted_bytes_of_each);
        // Both have the same bounds, so adding cannot fail.
        self.latency.add(&other.latency).unwrap_or_default();
        self.records += other.records;
        self.records_of_each.extend(other.records_of_each);
        self.foreign += other.foreign;
        self.faults = self.faults.plus(other.faults);
        self
    }

    /// Sums up the subscribers, and checks them against the number of records that each publisher has sent.
    pub fn of(meters: &mut [Meter], published: &[u64]) -> Self {
        let mut got = Self {
            counted_bytes: 0,
            counted_bytes_of_each: meters.iter().map(|meter| meter.counted_bytes).collect(),
            last_ns: 0,
            latency: latency_histogram(),
            records: 0,
            records_of_each: meters.iter().map(Meter::received).collect(),
            foreign: 0,
            faults: Faults::default(),
        };
        for (number, meter) in meters.iter_mut().enumerate() {
            got.counted_bytes += meter.counted_bytes;
            got.last_ns = got.last_ns.max(meter.last_ns);
            // All have the same bounds, so adding cannot fail.
            meter
                .latency
                .iter()
                .for_each(|one| got.latency.add(one).unwrap_or_default());
            got.records += meter.received();
            if number == 0 || !matches!(meter.check, Check::InGroup(_)) {
                got.foreign += meter.check.with(|verifier| verifier.foreign());
                got.faults = got
                    .faults
                    .plus(meter.check.with(|verifier| verifier.finish(published)));
            }
        }
        got
    }
}

#[cfg(test)]
mod tests {
    use super::super::pace::{Pace, Report, STALL};
    use super::*;
    use crate::pods::Place;

    const LOAD: Load = Load::new(7, 256);

    fn meter(counted: Counted) -> Meter {
        meters(Audience::broadcast(1), counted).remove(0)
    }

    fn meters(audience: Audience, counted: Counted) -> Vec<Meter> {
        let report = Report::Here(Arc::new(Pace::new(1, STALL)));
        Meter::for_each(
            audience.subscribers,
            &Arc::new(Shared {
                audience,
                counted,
                marks: Marks::new(1, 1, report),
                arrivals: Arrivals::new(Arc::default()),
                pattern: LOAD.pattern(),
                load: LOAD,
                timed: true,
                stop: CancellationToken::new(),
            }),
        )
    }

    const WINDOW: Window = Window {
        begin_ns: 100,
        end_ns: 200,
    };

    #[test]
    fn what_counts_is_told_by_time_or_by_sequence_and_everything_is_verified() {
        for (counted, last_ns) in [(Counted::In(WINDOW), 190), (Counted::From(2), 250)] {
            let mut meter = meter(counted);
            let mut values = LOAD.pattern().values(0);
            for (sequence, now) in [(0, 90), (1, 110), (2, 190), (3, 250)] {
                meter.record(0, values.write(sequence, now - 5), now);
            }
            let got = Totals::of(&mut [meter], &[4]);
            assert_eq!((got.counted_bytes, got.records), (2 * 256, 4));
            assert_eq!(
                (got.latency.len(), got.latency.max(), got.last_ns),
                (2, 5, last_ns)
            );
            assert!(got.faults.none());
        }
    }

    #[test]
    fn a_record_that_was_due_in_the_window_is_timed_however_late_it_comes() {
        let mut meter = meter(Counted::In(WINDOW));
        meter.record(0, LOAD.pattern().values(0).write(0, 150), 650);
        let got = Totals::of(&mut [meter], &[1]);
        assert_eq!((got.counted_bytes, got.latency.max()), (0, 500));
    }

    #[tokio::test(start_paused = true)]
    async fn records_of_another_pod_are_verified_and_counted_but_neither_timed_nor_taken_for_progress() {
        let load = Load {
            publishers: 2,
            place: Place { index: 1, count: 2 },
            ..LOAD
        };
        let pace = Arc::new(Pace::new(1, STALL));
        let shared = Shared {
            audience: Audience::broadcast(1),
            counted: Counted::From(0),
            marks: Marks::new(1, 1, Report::Here(pace.clone())),
            arrivals: Arrivals::new(Arc::default()),
            pattern: load.pattern(),
            load,
            timed: true,
            stop: CancellationToken::new(),
        };
        let mut meters = Meter::for_each(1, &Arc::new(shared));
        for (publisher, sequence, sent_ns) in [(0, 0, 1), (1, 0, 995), (0, 2, 2)] {
            meters[0].record(0, load.pattern().values(publisher).write(sequence, sent_ns), 1000);
            meters[0].report_progress();
        }
        let got = Totals::of(&mut meters, &[3, 1]);
        assert_eq!((got.records, got.faults.lost), (3, 1));
        assert_eq!((got.latency.len(), got.latency.max()), (1, 5));
        assert!(pace.admit(2).await.is_ok() && pace.admit(1).await.is_err());
    }

    #[test]
    fn the_members_of_a_group_are_verified_together() {
        let group = Audience {
            routing: Routing::Group,
            subscribers: 2,
            before: 0,
        };
        let mut members = meters(group, Counted::From(0));
        let mut values = LOAD.pattern().values(0);
        for (member, sequence) in [(0, 3), (1, 1), (0, 0), (1, 3)] {
            members[member].record(0, values.write(sequence, 0), 1);
        }
        let got = Totals::of(&mut members, &[4]);
        assert_eq!(
            got.faults,
            Faults {
                lost: 1,
                duplicates: 1,
                ..Faults::default()
            }
        );
        assert_eq!((got.records, got.counted_bytes_of_each), (3, vec![2 * 256, 256]));
    }

    #[test]
    fn a_window_holds_its_begin_and_not_its_end() {
        let held = [99, 100, 199, 200].map(|now| WINDOW.contains(now));
        assert_eq!(held, [false, true, true, false]);
    }
}
