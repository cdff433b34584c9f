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
    /// The MB a second that each transport carries. More than that fills a queue.
    tcp_limit: u64,
    udp_limit: u64,
    /// What a busy machine adds to each round trip.
    machine_delay: Duration,
    /// How long the load stays on a TCP connection that was left, and when that ends.
    drain: Duration,
    drained_at: Option<Instant>,
    carried_bytes: u64,
    has_had_finding: bool,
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
            udp_limit: u64::MAX,
            machine_delay: Duration::ZERO,
            drain: Duration::from_millis(100),
            drained_at: None,
            carried_bytes: 0,
            has_had_finding: false,
        }
    }

    fn nearby() -> Self {
        Self::new(Auto, 1, 1452)
    }

    fn with_limits(udp_limit: u64, tcp_limit: u64) -> Self {
        Self {
            udp_limit,
            tcp_limit,
            ..Self::nearby()
        }
    }

    /// Sends for these seconds at these MB a second. Returns the percentage that was carried, of what the better transport would.
    fn percent_of_best(&mut self, load: &[(u64, u64)]) -> u64 {
        let before = self.carried_bytes;
        let mut best = 0;
        for &(seconds, rate) in load {
            let began = self.sample.at;
            self.carry(seconds, rate, 0);
            best +=
                rate.min(self.udp_limit.max(self.tcp_limit)) * (self.sample.at - began).as_micros() as u64;
        }
        (self.carried_bytes - before) * 100 / best
    }

    /// Counts the traffic until the next sample.
    fn advance(&mut self, sent: u64, received: u64) {
        let pause = self.policy.pause();
        let is_draining = self.drained_at.is_some();
        self.sample.at += pause;
        if let Some(at) = self.drained_at.take_if(|at| *at <= self.sample.at) {
            self.comparison.record_drained(at);
        }
        let limit = if self.policy.kind.is_over_tcp || is_draining {
            self.tcp_limit
        } else {
            self.udp_limit
        };
        let bytes = |rate: u64| rate.min(limit) * pause.as_micros() as u64;
        self.carried_bytes += bytes(sent.max(received));
        self.sample.smoothed_round_trip = self.sample.round_trip + self.machine_delay;
        if is_draining {
            return;
        }
        if sent.max(received) > limit {
            // A window of 4 MB waits.
            self.sample.smoothed_round_trip += Duration::from_millis(4000 / limit);
        }
        self.sample.sent_bytes += bytes(sent);
        self.sample.received_bytes += bytes(received);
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
            self.advance(sent, received);
            let wanted = self
                .policy
                .check(self.sample, self.allows_bulk, &mut self.comparison);
            self.has_had_finding |= self.finding().is_some();
            let Some(wanted) = wanted else {
                continue;
            };
            attempts.push((wanted.transport(), wanted.purpose));
            if self.refuses {
                self.policy.record_failure(wanted, self.sample.at, 1.0);
            } else {
                self.policy
                    .record_success(wanted, self.sample.at, &mut self.comparison);
                self.drained_at = (wanted.purpose == ReturnToUdp).then(|| self.sample.at + self.drain);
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
        let mut path = Path::with_limits(u64::MAX, tcp_limit);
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
    for (seconds, tcp_limit) in [(2, 3), (60, 20)].repeat(3) {
        path.tcp_limit = tcp_limit;
        assert_eq!(path.carry(seconds, 20, 0), []);
    }
    path.tcp_limit = 3;
    assert_eq!(path.carry(10, 20, 0), [(Udp, ReturnToUdp)]);
    assert_eq!(path.carry(50, 20, 0), THERE_AND_BACK);
    assert_eq!(path.finding(), Some([20, 3]));
}

#[test]
fn a_broker_that_has_become_slower_is_not_blamed_on_tcp() {
    let mut path = Path::nearby();
    path.carry(5, 50, 0);
    (path.udp_limit, path.tcp_limit) = (30, 30);
    assert!(path.carry(3600, 50, 0).len() < 30);
    assert!(!path.has_had_finding);
}

#[test]
fn a_slower_tcp_is_found_when_the_load_rises_after_the_move() {
    for (seconds_before, tcp_limit) in [(2, 11), (2, 20), (3600, 11), (3600, 30)] {
        let mut path = Path::with_limits(100, tcp_limit);
        assert_eq!(path.carry(seconds_before, 11, 0), [(Tcp, BulkOverTcp)]);
        assert_eq!(path.carry(13, 40, 0), [(Udp, ReturnToUdp)]);
        assert_eq!(path.finding(), Some([40, tcp_limit]));
    }
}

#[test]
fn a_trial_begins_when_the_former_connection_is_drained() {
    for seconds in [5, 20, 100] {
        let mut path = Path::with_limits(100, 2);
        path.drain = Duration::from_secs(seconds);
        assert_eq!(path.carry(seconds + 8, 0, 15), THERE_AND_BACK);
        assert_eq!(path.finding(), Some([15, 2]));
    }
}

#[test]
fn waves_of_any_length_lose_little_to_a_slower_tcp() {
    for (wave, lull) in [(2, 2), (4, 4), (5, 20), (8, 3), (30, 30), (100, 100)] {
        for (low, tcp_limit) in [(0, 3), (2, 3), (11, 15), (11, 30)] {
            let load = [(lull, low), (wave, 60)].repeat(3600 / (wave + lull) as usize);
            let percent = Path::with_limits(100, tcp_limit).percent_of_best(&load);
            assert!(percent >= 90, "{percent} % of {:?} at {tcp_limit}", &load[..2]);
        }
    }
}

#[test]
fn a_healthy_tcp_on_a_busy_machine_is_not_blamed_for_waves() {
    for delay_ms in [3, 8, 15, 50] {
        for (wave, lull) in [(1, 5), (2, 4), (5, 5), (13, 5), (5, 30)] {
            let mut path = Path::nearby();
            path.machine_delay = Duration::from_millis(delay_ms);
            let load = [(wave, 16), (lull, 3), (wave, 40), (lull, 3)].repeat(50);
            let moves = load
                .iter()
                .flat_map(|&(seconds, rate)| path.carry(seconds, rate, 0));
            let most = if delay_ms < 10 { 1 } else { 40 };
            assert!(moves.count() <= most, "{delay_ms} ms, {wave} s, {lull} s");
            assert!(!path.has_had_finding, "{delay_ms} ms, {wave} s, {lull} s");
        }
    }
}

#[test]
fn a_delay_during_a_lull_is_not_blamed_on_tcp() {
    let mut path = Path::nearby();
    path.carry(5, 16, 0);
    path.machine_delay = Duration::from_millis(30);
    assert_eq!(path.carry(5, 3, 0), [(Udp, ReturnToUdp)]);
    path.machine_delay = Duration::ZERO;
    assert_eq!(path.carry(600, 16, 0), [(Tcp, BulkOverTcp)]);
    assert!(!path.has_had_finding);
}

#[test]
fn a_saturated_healthy_tcp_loses_little_to_trials() {
    for (load, least) in [
        (vec![(10, 1000)], 97),
        (vec![(60, 1000)], 97),
        (vec![(3600, 1000)], 99),
        ([(5, 1000), (5, 3)].repeat(360), 98),
        ([(5, 1000), (30, 3)].repeat(100), 97),
    ] {
        let mut path = Path::with_limits(100, 200);
        let percent = path.percent_of_best(&load);
        assert!(percent >= least, "{percent} % of {:?}", load[0]);
        assert!(!path.has_had_finding);
    }
}

#[test]
fn a_tcp_that_has_won_is_left_during_its_pause_if_it_becomes_slower() {
    let mut path = Path::with_limits(100, 200);
    path.carry(2000, 1000, 0);
    path.tcp_limit = 3;
    path.carry(12, 1000, 0);
    assert_eq!(path.finding(), Some([100, 3]));
}

#[test]
fn a_faster_tcp_is_used_again_although_the_trial_has_seen_only_long_round_trips() {
    let mut path = Path::with_limits(100, 200);
    path.carry(5, 0, 1000);
    path.sample.round_trip = Duration::from_millis(5);
    assert_eq!(path.carry(15, 0, 1000), [(Udp, ReturnToUdp), (Tcp, BulkOverTcp)]);
}

#[test]
fn a_tcp_that_has_won_keeps_its_pause_if_only_its_delay_grows() {
    let mut path = Path::with_limits(100, 200);
    path.carry(15, 1000, 0);
    path.machine_delay = Duration::from_millis(50);
    assert_eq!(path.carry(10, 1000, 0), []);
}

#[test]
fn a_good_spell_on_tcp_resets_the_pause() {
    let mut path = Path::with_limits(100, 3);
    path.carry(2000, 20, 0);
    path.tcp_limit = u64::MAX;
    assert_eq!(path.carry(3600, 20, 0), [(Tcp, BulkOverTcp)]);
    path.tcp_limit = 3;
    path.carry(30, 20, 0);
    assert_eq!(path.finding(), Some([20, 3]));
    assert_eq!(path.carry(600, 20, 0), THERE_AND_BACK);
}

#[test]
fn a_chosen_tcp_has_no_trials() {
    let mut path = Path::new(Tcp, 40, 1452);
    path.tcp_limit = 23;
    assert_eq!(path.carry(600, 50, 0), [(Tcp, LargeWindows)]);
}
