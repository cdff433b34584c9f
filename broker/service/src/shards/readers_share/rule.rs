//! Decides when one side of a saturated broker waits for the other: publishers for readers, or replays for publishers. The side that
//! may have to wait is *held*, and the other is *favoured*. The caller gives it the time.
//!
//! A client that the broker starves looks like one on a slow link: both ask again at once, and get little. So the rule tries it out.
//! It watches both sides, holds one back, and goes on only while that speeds the other up.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// A side that has done nothing for this long is slow, has stopped, or has caught up. A CPU quota stops a process for less.
pub(super) const MAX_PAUSE: Duration = Duration::from_millis(100);
/// Rates are measured for this long, and a hold is checked at this interval.
const WINDOW: Duration = Duration::from_millis(250);
/// The broker is saturated if its reads wait this long for threads on average. On an idle broker they wait a fifth of it.
const SATURATED_DELAY: Duration = Duration::from_micros(300);
/// The held side keeps at least this part of the rate that it had before.
const MIN_KEPT_RATIO: f64 = 0.5;
/// After this time a hold ends, so that the rates without it are measured anew.
const MAX_HOLD: Duration = Duration::from_secs(4);
/// The rest after a hold that has not helped grows by this factor with each further one.
const REST_FACTOR: u32 = 4;
pub(super) const MAX_REST: Duration = Duration::from_secs(16);
/// The longest wait of one batch or read.
pub(super) const MAX_WAIT: Duration = Duration::from_millis(250);
/// The held side may make up for this much unused time, because a saturated broker wakes it late.
const BURST: Duration = Duration::from_millis(20);

/// The numbers in which the two uses of the rule differ.
#[derive(Debug)]
pub(super) struct Parameters {
    /// The bytes of the favoured side for each byte of the other, at which it may be starved. With fewer, it is slow by itself.
    starved: Range<f64>,
    /// During a hold, the held side gets this many bytes for each byte of the other.
    held_per_favoured: f64,
    /// A hold helps if the favoured side gains at least this part of the rate that the other loses,
    min_gain_per_loss: f64,
    /// and at least this part of its own former rate.
    min_growth: f64,
    /// The rest after the first hold that has not helped.
    first_rest: Duration,
}

/// Publishers write less than is read, so that the readers catch up. Starved readers get a sixth to a quarter. They gain
/// more than the publishers lose, because reading costs less than publishing. A reader that is limited by its link gains less.
pub(super) const FOR_READERS: Parameters = Parameters {
    starved: 1.0 / 16.0..1.0,
    held_per_favoured: 0.75,
    min_gain_per_loss: 1.0,
    min_growth: 0.0,
    first_rest: WINDOW,
};

/// Publishing a byte costs several times as much as reading it. The rest is long, because publishers with a fixed rate cannot gain.
pub(super) const FOR_PUBLISHERS: Parameters = Parameters {
    starved: f64::MIN_POSITIVE..0.5,
    held_per_favoured: 1.5,
    min_gain_per_loss: 0.0,
    min_growth: 0.25,
    first_rest: Duration::from_secs(2),
};

#[derive(Debug)]
pub(super) struct Rule {
    parameters: &'static Parameters,
    phase: Phase,
    tally: Tally,
    last_favoured: Instant,
    next_rest: Duration,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Watching,
    Holding(Hold),
    /// A hold has not helped, and none is tried for this long.
    Resting(Duration),
}

#[derive(Clone, Copy, Debug)]
struct Hold {
    /// The rates just before it.
    free: Rates,
    /// The time at which the pace has allowed all bytes so far.
    allowed_at: Instant,
    passed_checks: u32,
}

/// What has happened in the present phase.
#[derive(Debug)]
struct Tally {
    since: Instant,
    held_bytes: u64,
    /// The sum of the squares of the sizes that make up `held_bytes`.
    held_squares: f64,
    favoured_bytes: u64,
    delays: u32,
    sum_of_delays: Duration,
}

/// In bytes a second.
#[derive(Clone, Copy, Debug)]
struct Rates {
    held: f64,
    favoured: f64,
}

impl Rule {
    pub(super) const fn new(parameters: &'static Parameters, now: Instant) -> Self {
        Self {
            parameters,
            phase: Phase::Watching,
            tally: Tally::new(now),
            last_favoured: now,
            next_rest: parameters.first_rest,
        }
    }

    /// When the favoured side last got any bytes.
    pub(super) const fn last_favoured(&self) -> Instant {
        self.last_favoured
    }

    /// A read has waited this long for threads.
    pub(super) fn record_scheduling_delay(&mut self, delay: Duration) {
        self.tally.delays = self.tally.delays.saturating_add(1);
        self.tally.sum_of_delays += delay;
    }

    pub(super) fn record_favoured(&mut self, bytes: u64, now: Instant) {
        self.advance(now);
        self.last_favoured = now;
        self.tally.favoured_bytes += bytes;
    }

    /// How long the held side has to wait before its next bytes.
    pub(super) fn poll_wait(&mut self, now: Instant) -> Duration {
        self.advance(now);
        match self.phase {
            Phase::Holding(hold) => hold.allowed_at.saturating_duration_since(now).min(MAX_WAIT),
            Phase::Watching | Phase::Resting(_) => Duration::ZERO,
        }
    }

    pub(super) fn record_held(&mut self, bytes: u64, now: Instant) {
        self.advance(now);
        self.tally.held_bytes += bytes;
        self.tally.held_squares += (bytes as f64).powi(2);
        if let Phase::Holding(hold) = &mut self.phase {
            let least = hold.free.held * MIN_KEPT_RATIO;
            let pace = least.max(self.tally.rates(now).favoured * self.parameters.held_per_favoured);
            let earliest = now.checked_sub(BURST).unwrap_or(now);
            let turn = hold.allowed_at.clamp(earliest, now + MAX_WAIT);
            hold.allowed_at = turn + Duration::from_secs_f64(bytes as f64 / pace);
        }
    }

    /// The part of a wait that is due for these bytes. A client's batches or reads come one after another. With the whole wait for
    /// each, a client with small ones would lose far more than those that flood the broker.
    pub(super) fn part_of_wait(&self, bytes: u64) -> f64 {
        // The mean is weighted by bytes, so that many small batches do not lower it.
        let mean_bytes = self.tally.held_squares / self.tally.held_bytes as f64;
        (bytes as f64 / mean_bytes).min(1.0)
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.tally.since);
        let has_paused = now.saturating_duration_since(self.last_favoured) > MAX_PAUSE;
        self.phase = match &mut self.phase {
            Phase::Resting(rest) if elapsed < *rest => return,
            Phase::Resting(_) => Phase::Watching,
            Phase::Watching if has_paused => Phase::Watching,
            Phase::Watching if elapsed < WINDOW => return,
            Phase::Watching if self.tally.shows_starvation(self.parameters) => Phase::Holding(Hold {
                free: self.tally.rates(now),
                allowed_at: now,
                passed_checks: 0,
            }),
            Phase::Watching => Phase::Watching,
            Phase::Holding(hold) if has_paused && hold.passed_checks == 0 => self.begin_rest(),
            Phase::Holding(_) if has_paused || elapsed >= MAX_HOLD => {
                self.next_rest = self.parameters.first_rest;
                Phase::Watching
            }
            Phase::Holding(hold) if elapsed < WINDOW * (hold.passed_checks + 1) => return,
            Phase::Holding(hold) if hold.has_helped(self.tally.rates(now), self.parameters) => {
                hold.passed_checks += 1;
                return;
            }
            Phase::Holding(_) => self.begin_rest(),
        };
        self.tally = Tally::new(now);
    }

    fn begin_rest(&mut self) -> Phase {
        let rest = self.next_rest;
        self.next_rest = MAX_REST.min(rest * REST_FACTOR);
        Phase::Resting(rest)
    }
}

impl Hold {
    fn has_helped(&self, rates: Rates, parameters: &Parameters) -> bool {
        let gain = rates.favoured - self.free.favoured;
        let loss = self.free.held - rates.held;
        gain >= loss * parameters.min_gain_per_loss && gain >= self.free.favoured * parameters.min_growth
    }
}

impl Tally {
    const fn new(since: Instant) -> Self {
        Self {
            since,
            held_bytes: 0,
            held_squares: 0.0,
            favoured_bytes: 0,
            delays: 0,
            sum_of_delays: Duration::ZERO,
        }
    }

    /// The first bytes of a phase are spread over [`BURST`], because their rate would be far too high otherwise.
    fn rates(&self, now: Instant) -> Rates {
        let seconds = now.saturating_duration_since(self.since).max(BURST).as_secs_f64();
        Rates {
            held: self.held_bytes as f64 / seconds,
            favoured: self.favoured_bytes as f64 / seconds,
        }
    }

    fn shows_starvation(&self, parameters: &Parameters) -> bool {
        let is_saturated = self.delays > 0 && self.sum_of_delays >= SATURATED_DELAY * self.delays;
        let ratio = self.favoured_bytes as f64 / self.held_bytes as f64;
        is_saturated && parameters.starved.contains(&ratio)
    }
}

#[cfg(test)]
mod tests;
