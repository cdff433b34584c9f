//! The policy on simulated paths.

use felix_quic::Purpose::{BulkOverTcp, LargeWindows, Ordinary, ReturnToUdp};

use super::*;
use crate::transport::Transport::{Auto, Tcp, Udp};

struct Path {
    policy: Policy,
    sample: Sample,
    allows_bulk: bool,
    refuses: bool,
    comparison: Comparison,
    /// The MB a second that TCP carries. More than that fills a queue.
    tcp_limit: u64,
}

impl Path {
    fn new(configured: Transport, round_trip_ms: u64, mtu: u16) -> Self {
        let sample = Sample {
            at: Instant::now(),
            sent_bytes: 0,
            received_bytes: 0,
            round_trip: Duration::from_millis(round_trip_ms),
            smoothed_round_trip: Duration::from_millis(round_trip_ms),
            mtu,
        };
        let kind = Kind {
            is_over_tcp: configured == Tcp,
            purpose: Ordinary,
        };
        Self {
            policy: Policy::new(&Thresholds::USUAL, configured, kind, sample),
            sample,
            allows_bulk: true,
            refuses: false,
            comparison: Comparison::new(sample.at),
            tcp_limit: u64::MAX,
        }
    }

    fn nearby() -> Self {
        Self::new(Auto, 1, 1452)
    }

    /// The MB a second of UDP and of TCP, if that was found slower.
    fn finding(&self) -> Option<[u64; 2]> {
        let found = self.comparison.finding(self.sample.at)?;
        Some(
            [found.udp_bytes_per_second, found.tcp_bytes_per_second].map(|rate| (rate + 500_000) / 1_000_000),
        )
    }

    /// Carries these MB a second, and returns the attempts.
    fn carry(&mut self, seconds: u64, sent: u64, received: u64) -> Vec<(Transport, Purpose)> {
        let end = self.sample.at + Duration::from_secs(seconds);
        let mut attempts = Vec::new();
        while self.sample.at < end {
            let pause = self.policy.pause();
            self.sample.at += pause;
            let limit = if self.policy.kind.is_over_tcp {
                self.tcp_limit
            } else {
                u64::MAX
            };
            let is_queued = sent.max(received) >= limit;
            self.sample.smoothed_round_trip = self.sample.round_trip * if is_queued { 50 } else { 1 };
            self.sample.sent_bytes += sent.min(limit) * pause.as_micros() as u64;
            self.sample.received_bytes += received.min(limit) * pause.as_micros() as u64;
            let Some(wanted) = self
                .policy
                .check(self.sample, self.allows_bulk, &mut self.comparison)
            else {
                continue;
            };
            attempts.push((wanted.transport(), wanted.purpose));
            if self.refuses {
                self.policy.record_failure(wanted, self.sample.at, 1.0);
            } else {
                self.policy
                    .record_success(wanted, self.sample.at, &mut self.comparison);
                self.policy = Policy::new(&Thresholds::USUAL, self.policy.configured, wanted, self.sample);
            }
        }
        attempts
    }
}

#[test]
fn bulk_in_either_direction_moves_to_tcp_and_returns_after_a_quiet_minute() {
    let mut path = Path::nearby();
    for (sent, received) in [(50, 0), (0, 50)] {
        assert_eq!(path.carry(2, sent, received), [(Tcp, BulkOverTcp)]);
        assert_eq!(path.carry(58, 0, 0), []);
        assert_eq!(path.carry(3, 0, 0), [(Udp, ReturnToUdp)]);
        assert_eq!(path.carry(600, 9, 9), []);
    }
}

#[test]
fn a_changing_rate_causes_one_move_and_single_bursts_none() {
    let mut path = Path::nearby();
    for _ in 0..10 {
        path.sample.sent_bytes += 100 << 20;
        assert_eq!(path.carry(70, 0, 0), []);
    }
    let load = [(3, 11), (100, 2), (50, 0)].repeat(20);
    let moves = load
        .into_iter()
        .flat_map(|(seconds, rate)| path.carry(seconds, rate, 0));
    assert_eq!(moves.count(), 1);
}

#[test]
fn a_chosen_transport_large_packets_a_long_path_and_an_old_broker_keep_the_connection() {
    let old_broker = Path {
        allows_bulk: false,
        ..Path::nearby()
    };
    for mut path in [
        Path::new(Udp, 1, 1452),
        Path::new(Tcp, 1, 65_000),
        Path::new(Auto, 1, 6500),
        Path::new(Auto, 40, 1452),
        old_broker,
    ] {
        assert_eq!(path.carry(100, 11, 100), []);
    }
}

#[test]
fn a_full_window_grows_on_the_same_transport() {
    for (configured, used) in [(Auto, Udp), (Udp, Udp), (Tcp, Tcp)] {
        let mut path = Path::new(configured, 40, 1452);
        assert_eq!(path.carry(100, 150, 0), [], "many shards");
        assert_eq!(path.carry(100, 23, 0), [(used, LargeWindows)]);
        assert_eq!(path.carry(600, 0, 0), [(used, Ordinary)]);
    }
}

#[test]
fn a_broker_that_declines_is_asked_ever_more_rarely() {
    let mut path = Path::nearby();
    path.refuses = true;
    assert_eq!(path.carry(50, 50, 0).len(), 4);
    assert!(path.carry(3600, 50, 0).len() < 20);
    path.refuses = false;
    assert_eq!(path.carry(260, 50, 0), [(Tcp, BulkOverTcp)]);
}

#[test]
fn a_fallback_tries_udp_often_at_first_and_then_each_minute() {
    let mut path = Path::nearby();
    path.policy.kind.is_over_tcp = true;
    path.allows_bulk = false;
    path.refuses = true;
    assert!(path.carry(1, 0, 0).len() > 5);
    path.carry(600, 0, 0);
    assert_eq!(path.carry(600, 0, 0), [(Udp, ReturnToUdp); 10]);
}

#[test]
fn repeated_losses_double_the_holdoff_until_an_hour_has_none() {
    let mut holdoff = Holdoff::default();
    let mut now = Instant::now();
    let minutes = [0, 0, 5, 0, 0, 0, 0, 0, 70].map(|minutes_later| {
        now += Duration::from_secs(60 * minutes_later);
        holdoff.record_loss(&Thresholds::USUAL, now);
        holdoff.record_loss(&Thresholds::USUAL, now);
        let lost = std::mem::replace(&mut now, holdoff.until.unwrap());
        (now - lost).as_secs() / 60
    });
    assert_eq!(minutes, [1, 2, 4, 8, 16, 32, 64, 64, 1]);
}

const THERE_AND_BACK: [(Transport, Purpose); 2] = [(Tcp, BulkOverTcp), (Udp, ReturnToUdp)];

#[test]
fn a_slower_tcp_is_left_and_tried_ever_more_rarely() {
    for (sent, received, tcp_limit) in [(20, 0, 3), (0, 20, 3), (100, 0, 70)] {
        let mut path = Path {
            tcp_limit,
            ..Path::nearby()
        };
        assert_eq!(path.carry(5, sent, received), THERE_AND_BACK);
        assert_eq!(path.carry(590, sent, received), []);
        assert_eq!(path.finding(), Some([sent.max(received), tcp_limit]));
        assert_eq!(path.carry(1200, sent, received), THERE_AND_BACK);
        path.tcp_limit = u64::MAX;
        assert_eq!(path.carry(3600, sent, received), [(Tcp, BulkOverTcp)]);
        assert_eq!(path.finding(), None);
    }
}

#[test]
fn a_tcp_that_becomes_slower_is_left_unless_that_is_brief() {
    let mut path = Path::nearby();
    path.carry(5, 20, 0);
    for (seconds, tcp_limit) in [(2, 3), (60, 19)].repeat(3) {
        path.tcp_limit = tcp_limit;
        assert_eq!(path.carry(seconds, 20, 0), []);
    }
    path.tcp_limit = 3;
    assert_eq!(path.carry(60, 20, 0), [(Udp, ReturnToUdp)]);
}

#[test]
fn a_broker_that_has_become_slower_is_not_blamed_on_tcp() {
    let mut path = Path::nearby();
    path.carry(5, 50, 0);
    path.tcp_limit = 30;
    assert_eq!(path.carry(10, 30, 0), [(Udp, ReturnToUdp)]);
    assert_eq!(path.finding(), None);
    assert_eq!(path.carry(5, 30, 0), [(Tcp, BulkOverTcp)]);
    assert_eq!(path.carry(600, 30, 0), []);
}
