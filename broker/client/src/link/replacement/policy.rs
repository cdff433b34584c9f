//! Decides from a connection's counters when it is replaced, and by what kind of connection. It has no IO and no clock.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::time::{Duration, Instant};

use felix_quic::Purpose;

use super::comparison::{Comparison, Load, TcpHistory};
use crate::transport::Transport;

/// The pause between two samples grows with the connection's age, so that a short job gains too, and an idle client costs little.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Bulk has to go on for this long after it was first seen. A single burst would be over before the move.
const CONFIRMATION: Duration = Duration::from_millis(200);
/// A sample of fewer round trips says little about a rate.
const SAMPLE_ROUND_TRIPS: u32 = 3;
/// The pause between two attempts to return to an ordinary connection grows up to this.
const LONGEST_RETURN_PAUSE: Duration = Duration::from_secs(60);
/// The pause after a failed attempt at a connection for bulk. The broker may have declined it, or a firewall may block TCP.
const FIRST_BULK_PAUSE: Duration = Duration::from_secs(4);
/// That pause doubles up to this many times, and so does a [`Holdoff`].
const MAX_DOUBLINGS: u32 = 6;

/// What counts as bulk, and what as quiet. Rates are bytes a second, in the busier direction.
pub(super) struct Thresholds {
    /// Below this rate, TCP would save too little processor time for the memory that it costs the broker.
    bulk_rate: f64,
    /// With larger datagrams, UDP is about as fast as TCP.
    small_mtu: u16,
    /// On a longer path the network limits the rate, and each lost segment would stall all shards for long.
    short_round_trip: Duration,
    /// The bytes sent in a round trip that suggest that streams fill their windows of 1 MiB. More come from many shards, which
    /// would soon fill the connection's window.
    window_limited: Range<f64>,
    quiet_rate: f64,
    quiet_time: Duration,
}

impl Thresholds {
    pub(super) const USUAL: Self = Self {
        bulk_rate: 10e6,
        small_mtu: 3000,
        short_round_trip: Duration::from_millis(3),
        window_limited: 600e3..4e6,
        quiet_rate: 1e6,
        quiet_time: Duration::from_secs(60),
    };

    /// With these, tests get many moves on any machine.
    pub(super) const EAGER: Self = Self {
        bulk_rate: 200.0,
        small_mtu: u16::MAX,
        short_round_trip: Duration::MAX,
        window_limited: 0.01..f64::INFINITY,
        quiet_rate: f64::INFINITY,
        quiet_time: Duration::from_secs(1),
    };
}

/// What distinguishes the connections to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    pub(super) is_over_tcp: bool,
    pub(super) purpose: Purpose,
}

impl Kind {
    pub(super) const fn transport(self) -> Transport {
        if self.is_over_tcp {
            Transport::Tcp
        } else {
            Transport::Udp
        }
    }
}

/// The counters of a connection at one time.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) sent_bytes: u64,
    pub(super) received_bytes: u64,
    /// The shortest one so far, which queues do not lengthen.
    pub(super) round_trip: Duration,
    pub(super) smoothed_round_trip: Duration,
    pub(super) mtu: u16,
}

/// The decisions for one connection.
pub(super) struct Policy {
    thresholds: &'static Thresholds,
    configured: Transport,
    kind: Kind,
    began: Instant,
    last: Sample,
    /// The load before that sample.
    load: Load,
    tcp: TcpHistory,
    /// The connection for bulk that the last sample has called for.
    unconfirmed: Option<Kind>,
    quiet_since: Instant,
    next_return: Instant,
    next_bulk: Instant,
    bulk_failures: u32,
}

impl Policy {
    pub(super) fn new(
        thresholds: &'static Thresholds,
        configured: Transport,
        kind: Kind,
        first: Sample,
    ) -> Self {
        Self {
            thresholds,
            configured,
            kind,
            began: first.at,
            last: first,
            load: Load::default(),
            tcp: TcpHistory::default(),
            unconfirmed: None,
            quiet_since: first.at,
            next_return: first.at,
            next_bulk: first.at,
            bulk_failures: 0,
        }
    }

    /// The time until the next sample.
    pub(super) fn pause(&self) -> Duration {
        let pause = match self.unconfirmed {
            Some(_) => CONFIRMATION,
            None => (self.last.at - self.began) / 2,
        };
        pause
            .max(self.last.round_trip * SAMPLE_ROUND_TRIPS)
            .clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
    }

    /// Takes the next sample, and returns the connection to try now.
    pub(super) fn check(&mut self, sample: Sample, allows_bulk: bool, path: &mut Comparison) -> Option<Kind> {
        let now = sample.at;
        let before = std::mem::replace(&mut self.last, sample);
        let seconds = (now - before.at).max(SHORTEST_PAUSE).as_secs_f64();
        let send_rate = (sample.sent_bytes - before.sent_bytes) as f64 / seconds;
        let receive_rate = (sample.received_bytes - before.received_bytes) as f64 / seconds;
        let rate = send_rate.max(receive_rate);
        if rate >= self.thresholds.quiet_rate {
            self.quiet_since = now;
        }
        self.load = Load {
            time: now - before.at,
            rate,
            delay: sample.smoothed_round_trip.saturating_sub(sample.round_trip),
        };
        path.record_use(now);
        if !self.kind.is_over_tcp {
            path.sample_udp(self.load, rate >= self.thresholds.bulk_rate, now);
        } else if self.configured == Transport::Auto && self.kind.purpose.is_bulk() {
            self.tcp.sample(self.load);
        }
        let is_trial_due = path.is_trial_due(&self.tcp, now);
        let seen = self.unconfirmed.take();
        if allows_bulk && now >= self.next_bulk {
            self.unconfirmed = self.for_bulk(rate, send_rate, path);
        }
        if seen.is_some() && seen == self.unconfirmed {
            return self.unconfirmed.take();
        }
        self.ordinary(is_trial_due).filter(|_| now >= self.next_return)
    }

    /// The connection that would carry these rates better.
    fn for_bulk(&self, rate: f64, send_rate: f64, path: &Comparison) -> Option<Kind> {
        if self.kind.purpose == Purpose::LargeWindows {
            return None;
        }
        let thresholds = self.thresholds;
        let now = self.last.at;
        // The connection of a trial may never have been without a queue, so it overestimates the round trip.
        let is_nearby = self.last.round_trip <= thresholds.short_round_trip || path.is_tcp_faster(now);
        let suits_tcp = rate >= thresholds.bulk_rate && self.last.mtu <= thresholds.small_mtu && is_nearby;
        if suits_tcp && path.allows_tcp(now) && self.configured == Transport::Auto && !self.kind.is_over_tcp {
            return Some(Kind {
                is_over_tcp: true,
                purpose: Purpose::BulkOverTcp,
            });
        }
        let in_flight = send_rate * self.last.round_trip.as_secs_f64();
        let is_limited = thresholds.window_limited.contains(&in_flight);
        is_limited.then_some(Kind {
            purpose: Purpose::LargeWindows,
            ..self.kind
        })
    }

    /// The connection that costs the broker less, if this one may be slow or is not needed. A fallback to TCP is never needed: otherwise a
    /// moment without UDP would leave a broker with clients that take three times the memory.
    fn ordinary(&self, is_trial_due: bool) -> Option<Kind> {
        let is_bulk = self.kind.purpose.is_bulk();
        if is_bulk && !is_trial_due && self.last.at - self.quiet_since < self.thresholds.quiet_time {
            return None;
        }
        if self.configured == Transport::Auto && self.kind.is_over_tcp {
            return Some(Kind {
                is_over_tcp: false,
                purpose: Purpose::ReturnToUdp,
            });
        }
        is_bulk.then_some(Kind {
            purpose: Purpose::Ordinary,
            ..self.kind
        })
    }

    /// Tells the path that this connection has been replaced.
    pub(super) fn record_success(&self, new: Kind, now: Instant, path: &mut Comparison) {
        match new.purpose {
            Purpose::BulkOverTcp => path.record_move_to_tcp(self.load.rate, now),
            Purpose::ReturnToUdp => path.record_return(self.tcp, now),
            Purpose::Ordinary | Purpose::LargeWindows => {}
        }
    }

    /// Delays the next attempt at such a connection. `random` is from 0 to 1.
    pub(super) fn record_failure(&mut self, wanted: Kind, now: Instant, random: f64) {
        let jitter = 0.5 + random / 2.0;
        if wanted.purpose.is_bulk() {
            self.next_bulk = now + doubled(FIRST_BULK_PAUSE, self.bulk_failures).mul_f64(jitter);
            self.bulk_failures += 1;
        } else {
            // A short loss of UDP is the usual case, so the first attempts follow each other closely.
            let pause = ((now - self.began) / 4).min(LONGEST_RETURN_PAUSE);
            self.next_return = now + pause.mul_f64(jitter);
        }
    }
}

/// The time for which a client makes no connection for bulk after it has lost one. Without it, a path that passes TCP's handshake but
/// not its traffic would interrupt the client again and again.
#[derive(Default)]
pub(in crate::link) struct Holdoff {
    until: Option<Instant>,
    losses: u32,
}

impl Holdoff {
    pub(super) fn has_passed(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }

    /// Connections that are lost together count once.
    pub(super) fn record_loss(&mut self, thresholds: &Thresholds, now: Instant) {
        if !self.has_passed(now) {
            return;
        }
        let longest = doubled(thresholds.quiet_time, MAX_DOUBLINGS);
        if self.until.is_some_and(|until| now - until >= longest) {
            self.losses = 0;
        }
        self.until = Some(now + doubled(thresholds.quiet_time, self.losses));
        self.losses += 1;
    }
}

pub(super) fn doubled(pause: Duration, times: u32) -> Duration {
    pause * (1 << times.min(MAX_DOUBLINGS))
}
