//! The link's window: an estimate of the bytes that a link carries in a round trip plus [`TARGET_DELAY`]. QUIC is handed no more than
//! that, because nothing overtakes the bytes in a socket or a router. It has no IO and no clock.

mod controller;

use std::time::{Duration, Instant};

pub(crate) use controller::Measuring;

/// How long bytes may wait on their way. It is enough to keep a link busy while a thread is late.
const TARGET_DELAY: Duration = Duration::from_millis(100);
/// More than a peer receives before it acknowledges at once, even with the large packets of TCP.
const INITIAL_BYTES: u64 = 512 << 10;
const MIN_BYTES: u64 = 16 << 10;
/// While the link has no queue, the window covers this many round trips. So it stays ahead of slow start and of the repair of losses.
const ROUND_TRIPS_AHEAD: u32 = 4;
/// If sending less has not helped for this many rounds, the route has changed or the queue is that of other connections. The delay then
/// counts as a part of the round trip.
const MAX_FUTILE_ROUNDS: u8 = 4;

/// What one acknowledgement tells.
#[derive(Clone, Copy)]
struct Sample {
    bytes: u64,
    round_trip: Duration,
    /// Whether QUIC had sent all that it was handed.
    is_app_limited: bool,
}

impl Sample {
    const NONE: Self = Self {
        bytes: 0,
        round_trip: Duration::MAX,
        is_app_limited: false,
    };

    fn merge(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.round_trip = self.round_trip.min(other.round_trip);
        self.is_app_limited |= other.is_app_limited;
    }
}

/// It is measured in rounds, which last for at least a round trip plus the target delay.
#[derive(Clone)]
struct LinkWindow {
    bytes: u64,
    /// The round trip without a queue of this connection.
    base: Duration,
    round_began: Instant,
    round: Sample,
    /// What the link has carried in the last round, scaled to the shortest length of a round.
    carried: u64,
    /// The rounds in a row that were late although the window had shrunk to what the link carries.
    futile_rounds: u8,
}

impl LinkWindow {
    const fn new(now: Instant) -> Self {
        Self {
            bytes: INITIAL_BYTES,
            base: Duration::MAX,
            round_began: now,
            round: Sample::NONE,
            carried: 0,
            futile_rounds: 0,
        }
    }

    fn record(&mut self, now: Instant, sample: Sample) {
        self.base = self.base.min(sample.round_trip);
        self.round.merge(sample);
        let elapsed = now.saturating_duration_since(self.round_began);
        if elapsed >= self.period() {
            self.end_round(elapsed);
            self.round_began = now;
        }
        if sample.round_trip < self.period() {
            let grown = self.needed(sample.round_trip).min(self.bytes + 2 * sample.bytes);
            self.bytes = self.bytes.max(grown);
        }
    }

    fn period(&self) -> Duration {
        self.base + TARGET_DELAY
    }

    /// The window that the recent traffic justifies.
    fn needed(&self, round_trip: Duration) -> u64 {
        if round_trip > self.base + TARGET_DELAY / 2 {
            return self.carried.max(self.round.bytes);
        }
        let ahead = self.base * ROUND_TRIPS_AHEAD + TARGET_DELAY;
        scale(self.carried + self.round.bytes, ahead, self.period())
    }

    fn end_round(&mut self, elapsed: Duration) {
        let round = std::mem::replace(&mut self.round, Sample::NONE);
        self.carried = scale(round.bytes, self.period(), elapsed);
        let is_late = round.round_trip > self.period();
        // A little less than the link carries would end a queue that is this connection's own.
        let needed = if is_late {
            scale(self.carried, self.base + TARGET_DELAY * 3 / 4, self.period())
        } else {
            self.needed(round.round_trip)
        };
        let needed = needed.max(MIN_BYTES);
        let in_flight = scale(round.bytes, round.round_trip, elapsed);
        let has_adapted = self.bytes < 2 * needed && in_flight < self.bytes / 2 * 3;
        self.futile_rounds = if is_late && has_adapted {
            self.futile_rounds + 1
        } else {
            0
        };
        if self.futile_rounds >= MAX_FUTILE_ROUNDS {
            self.base = round.round_trip;
            self.futile_rounds = 0;
        } else if is_late || !round.is_app_limited {
            // Only a link that was full shows its rate. A pause of the peer looks the same, so one round takes at most half.
            self.bytes = needed.clamp(self.bytes / 2, self.bytes);
        }
    }
}

/// What a link carries in `time` if it carries `bytes` in `measured`.
fn scale(bytes: u64, time: Duration, measured: Duration) -> u64 {
    (bytes as f64 * time.div_duration_f64(measured)) as u64
}

#[cfg(test)]
mod tests;
