//! A sender that fills its window, on a simulated link whose queue has no limit.

use std::collections::VecDeque;

use super::*;

const PACKET: u64 = 4 << 10;
const SEND_WINDOW: u64 = 16 << 20;

struct Link {
    window: LinkWindow,
    bytes_per_second: f64,
    round_trip: Duration,
    now: Instant,
    free_at: Instant,
    /// When each packet was sent, and when it is acknowledged.
    in_flight: VecDeque<(Instant, Instant)>,
}

impl Link {
    fn new(bytes_per_second: f64, round_trip_ms: u64) -> Self {
        let now = Instant::now();
        Self {
            window: LinkWindow::new(now),
            bytes_per_second,
            round_trip: Duration::from_millis(round_trip_ms),
            now,
            free_at: now,
            in_flight: VecDeque::new(),
        }
    }

    fn send(&mut self) {
        let takes = Duration::from_secs_f64(PACKET as f64 / self.bytes_per_second);
        self.free_at = self.free_at.max(self.now) + takes;
        self.in_flight
            .push_back((self.now, self.free_at + self.round_trip));
    }

    /// Returns the round trip of the next packet.
    fn acknowledge(&mut self) -> Option<Duration> {
        let (sent, acknowledged) = self.in_flight.pop_front()?;
        self.now = self.now.max(acknowledged);
        let sample = Sample {
            bytes: PACKET,
            round_trip: self.now - sent,
            is_app_limited: true,
        };
        self.window.record(self.now, sample);
        Some(sample.round_trip)
    }

    /// Returns the part of the link's rate that was used, and the longest time in its queue.
    fn saturate(&mut self, seconds: f64) -> (f64, Duration) {
        let end = self.now + Duration::from_secs_f64(seconds);
        let (mut bytes, mut longest) = (0, Duration::ZERO);
        while self.now < end {
            while self.in_flight.len() as u64 * PACKET < self.window.bytes.min(SEND_WINDOW) {
                self.send();
            }
            longest = longest.max(self.acknowledge().unwrap());
            bytes += PACKET;
        }
        let used = bytes as f64 / seconds / self.bytes_per_second;
        (used, longest.saturating_sub(self.round_trip))
    }

    #[track_caller]
    fn assert_settles_within(&mut self, seconds: f64) {
        self.saturate(seconds);
        let (used, queued) = self.saturate(2.0);
        let link = (self.bytes_per_second, self.round_trip);
        assert!(
            used > 0.97 && queued < 2 * TARGET_DELAY,
            "{link:?}: {used}, {queued:?}"
        );
    }
}

#[test]
fn links_of_any_rate_and_length_stay_busy_with_a_short_queue() {
    for rate in [2e5, 1.6e6, 3e7] {
        for round_trip_ms in [0, 40, 300] {
            Link::new(rate, round_trip_ms).assert_settles_within(5.0);
        }
    }
}

#[test]
fn the_window_grows_as_fast_as_slow_start() {
    for round_trip_ms in [1, 40, 300] {
        let mut link = Link::new(1e11, round_trip_ms);
        link.saturate(6.5 * link.round_trip.as_secs_f64());
        assert!(link.window.bytes >= SEND_WINDOW, "{round_trip_ms} ms");
    }
}

#[test]
fn the_window_follows_a_rate_that_falls_and_rises() {
    let mut link = Link::new(2e7, 20);
    link.saturate(1.0);
    link.bytes_per_second = 5e5;
    link.assert_settles_within(7.0);
    link.bytes_per_second = 2e7;
    link.assert_settles_within(1.0);
}

#[test]
fn a_longer_route_is_not_taken_for_a_queue_for_long() {
    for round_trip_ms in [115, 150, 400] {
        let mut link = Link::new(5e6, 10);
        link.saturate(1.0);
        link.round_trip = Duration::from_millis(round_trip_ms);
        link.assert_settles_within(10.0);
    }
}

#[test]
fn a_trickle_neither_shrinks_nor_inflates_the_window() {
    for rate in [5e5, 3e7] {
        let mut link = Link::new(rate, 40);
        link.saturate(3.0);
        while link.acknowledge().is_some() {}
        let before = link.window.bytes;
        for _ in 0..1000 {
            link.now += Duration::from_secs(1);
            link.send();
            link.acknowledge();
        }
        assert_eq!(link.window.bytes, before);
    }
}

#[test]
fn a_pause_of_the_peer_costs_nothing_afterwards() {
    let mut link = Link::new(3e7, 40);
    link.saturate(2.0);
    link.now += Duration::from_secs(3);
    link.saturate(0.05);
    assert!(link.saturate(0.5).0 > 0.97);
}
