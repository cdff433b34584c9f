//! Finds out whether TCP is slower than UDP on the path to one broker. It has no IO and no clock.
//!
//! A rate that falls after a move proves nothing, because the program may have less to do. So the connection goes back if its packets
//! also wait in a queue, and TCP counts as slower only if the rate then rises again.

use std::time::{Duration, Instant};

use super::policy::doubled;
use crate::transport::SlowTcp;

/// A rate below this part of another one is lower by more than noise.
const CLEARLY_LOWER: f64 = 0.8;
/// Below this many bytes a second, a connection is idle and not slow.
const IDLE_RATE: f64 = 20e3;
/// Shorter samples show how buffers fill, and not what the path carries.
const SHORTEST_SAMPLE: Duration = Duration::from_millis(500);
/// TCP is left after this many slow samples in a row.
const SLOW_SAMPLES: u32 = 3;
/// On a path that suits TCP, only a queue makes a round trip this long.
const QUEUED_ROUND_TRIP: Duration = Duration::from_millis(3);
/// UDP has this long to be faster. The shards first have to finish what they have sent over TCP.
const UDP_TRIAL: Duration = Duration::from_secs(10);
/// How long a slower TCP is left alone at first.
const FIRST_AVOIDANCE: Duration = Duration::from_secs(600);

/// What a connection has carried between two samples.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) time: Duration,
    /// Bytes a second, in the busier direction.
    pub(super) rate: f64,
    pub(super) smoothed_round_trip: Duration,
}

/// What the connections to one address have found.
pub(in crate::link) struct Comparison {
    /// The load with which UDP was last left.
    over_udp: Load,
    /// The number of slow samples in a row, and the highest of their rates.
    slow_samples: u32,
    tcp_rate: f64,
    udp_trial_until: Option<Instant>,
    avoids_tcp_until: Instant,
    returns: u32,
    findings: u32,
    finding: Option<SlowTcp>,
    sampled_at: Instant,
}

impl Comparison {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            over_udp: Load::default(),
            slow_samples: 0,
            tcp_rate: 0.0,
            udp_trial_until: None,
            avoids_tcp_until: now,
            returns: 0,
            findings: 0,
            finding: None,
            sampled_at: now,
        }
    }

    pub(super) fn allows_tcp(&self, now: Instant) -> bool {
        now >= self.avoids_tcp_until
    }

    pub(super) const fn should_leave_tcp(&self) -> bool {
        self.slow_samples >= SLOW_SAMPLES
    }

    /// The rates because of which TCP is avoided now.
    pub(super) fn finding(&self, now: Instant) -> Option<SlowTcp> {
        self.finding.filter(|_| !self.allows_tcp(now))
    }

    /// Whether the address has had no connection for so long that it can be forgotten.
    pub(super) fn is_stale(&self, now: Instant) -> bool {
        self.allows_tcp(now) && now - self.sampled_at > FIRST_AVOIDANCE
    }

    pub(super) const fn record_move_to_tcp(&mut self, over_udp: Load) {
        self.over_udp = over_udp;
        self.slow_samples = 0;
        self.finding = None;
    }

    /// Bursts may end before UDP can prove itself. So each return delays the next move for longer, even without a finding.
    pub(super) fn record_return(&mut self, now: Instant) {
        if self.should_leave_tcp() {
            self.udp_trial_until = Some(now + UDP_TRIAL);
            self.avoids_tcp_until = now + doubled(UDP_TRIAL, self.returns);
            self.returns += 1;
        }
        self.slow_samples = 0;
    }

    pub(super) fn sample_tcp(&mut self, load: Load, now: Instant) {
        self.sampled_at = now;
        if load.time < SHORTEST_SAMPLE {
            return;
        }
        let is_queued = load.smoothed_round_trip > self.over_udp.smoothed_round_trip.min(QUEUED_ROUND_TRIP);
        if !is_queued || !(IDLE_RATE..self.over_udp.rate * CLEARLY_LOWER).contains(&load.rate) {
            self.slow_samples = 0;
            return;
        }
        if self.slow_samples == 0 || load.rate > self.tcp_rate {
            self.tcp_rate = load.rate;
        }
        self.slow_samples += 1;
    }

    pub(super) fn sample_udp(&mut self, load: Load, now: Instant) {
        self.sampled_at = now;
        let is_in_trial = self.udp_trial_until.is_some_and(|until| now < until);
        // A small change of a small rate is the program's.
        let has_recovered =
            self.tcp_rate < load.rate * CLEARLY_LOWER && load.rate >= self.over_udp.rate / 2.0;
        if is_in_trial && has_recovered && load.time >= SHORTEST_SAMPLE {
            self.udp_trial_until = None;
            self.avoids_tcp_until = now + doubled(FIRST_AVOIDANCE, self.findings);
            self.findings += 1;
            self.finding = Some(SlowTcp {
                udp_bytes_per_second: load.rate as u64,
                tcp_bytes_per_second: self.tcp_rate as u64,
            });
        }
    }
}
