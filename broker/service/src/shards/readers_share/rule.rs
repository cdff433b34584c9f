//! Decides when the publishers of one stream wait for its readers. The caller gives it the time.
//!
//! A reader that a saturated broker starves looks like one on a slow link: both ask again at once, and fall behind. So the rule tries
//! it out. It watches both sides, holds the publishers back, and goes on only while that speeds the readers up.

use std::time::{Duration, Instant};

/// Readers that have not read the log for this long are slow, have stopped, or have caught up. A CPU quota stops a process for less.
pub(super) const MAX_PAUSE: Duration = Duration::from_millis(100);
/// Rates are measured for this long, and a hold is checked at this interval.
const WINDOW: Duration = Duration::from_millis(250);
/// The broker is saturated if its reads wait this long for threads on average. On an idle broker they wait a fifth of it.
const SATURATED_DELAY: Duration = Duration::from_micros(300);
/// Readers that get less than this part of what is published are slow by themselves. Starved ones get a sixth to a quarter.
const MIN_READ_RATIO: f64 = 1.0 / 16.0;
/// Publishers that are held back may write this part of what is read, so that the readers catch up.
const PUBLISHED_PER_READ: f64 = 0.75;
/// They keep at least this part of the rate that they had before.
const MIN_KEPT_RATIO: f64 = 0.5;
/// A hold helps if the readers gain at least this part of the rate that the publishers lose.
const MIN_GAIN_PER_LOSS: f64 = 0.5;
/// After this time a hold ends, so that the rates without it are measured anew.
const MAX_HOLD: Duration = Duration::from_secs(4);
/// The rest after a hold that has not helped begins at [`WINDOW`], and grows by this factor with each further one.
const REST_FACTOR: u32 = 4;
pub(super) const MAX_REST: Duration = Duration::from_secs(16);
/// The longest wait of one batch.
const MAX_WAIT: Duration = Duration::from_millis(250);
/// Publishers may make up for this much unused time, because a saturated broker wakes them late.
const BURST: Duration = Duration::from_millis(20);

/// A read of the log for a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRead {
    pub(crate) bytes: u64,
    /// See [`DiskReads::scheduling_delay`](crate::shards::disk_reads::DiskReads::scheduling_delay).
    pub(crate) scheduling_delay: Duration,
}

/// The state of one stream.
#[derive(Debug)]
pub(super) struct Rule {
    phase: Phase,
    tally: Tally,
    last_read: Instant,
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
    /// The time at which the pace has allowed all batches so far.
    allowed_at: Instant,
    passed_checks: u32,
}

/// What has happened in the present phase.
#[derive(Debug)]
struct Tally {
    since: Instant,
    published_bytes: u64,
    /// The sum of the squares of the batches' sizes.
    published_squares: f64,
    read_bytes: u64,
    reads: u32,
    scheduling_delay: Duration,
}

/// In bytes a second.
#[derive(Clone, Copy, Debug)]
struct Rates {
    published: f64,
    read: f64,
}

impl Rule {
    /// For a stream whose log is read now.
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            phase: Phase::Watching,
            tally: Tally::new(now),
            last_read: now,
            next_rest: WINDOW,
        }
    }

    pub(super) const fn last_read(&self) -> Instant {
        self.last_read
    }

    pub(super) fn record_read(&mut self, read: LogRead, now: Instant) {
        self.advance(now);
        self.last_read = now;
        self.tally.read_bytes += read.bytes;
        self.tally.reads += 1;
        self.tally.scheduling_delay += read.scheduling_delay;
    }

    /// Counts a batch, and returns how long it has to wait.
    pub(super) fn charge(&mut self, bytes: u64, now: Instant) -> Duration {
        self.advance(now);
        self.tally.published_bytes += bytes;
        self.tally.published_squares += (bytes as f64).powi(2);
        let Phase::Holding(hold) = &mut self.phase else {
            return Duration::ZERO;
        };
        let least = hold.free.published * MIN_KEPT_RATIO;
        let pace = least.max(self.tally.rates(now).read * PUBLISHED_PER_READ);
        let earliest = now.checked_sub(BURST).unwrap_or(now);
        let turn = hold.allowed_at.clamp(earliest, now + MAX_WAIT);
        hold.allowed_at = turn + Duration::from_secs_f64(bytes as f64 / pace);
        // A publisher sends its batches one after another. With the whole wait for each, one with small batches would lose far more
        // than those that flood the stream. The mean is weighted by bytes, so that many small batches do not lower it.
        let mean_bytes = self.tally.published_squares / self.tally.published_bytes as f64;
        let part = (bytes as f64 / mean_bytes).min(1.0);
        turn.saturating_duration_since(now).mul_f64(part)
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.tally.since);
        let has_paused = now.saturating_duration_since(self.last_read) > MAX_PAUSE;
        self.phase = match &mut self.phase {
            Phase::Resting(rest) if elapsed < *rest => return,
            Phase::Resting(_) => Phase::Watching,
            Phase::Watching if has_paused => Phase::Watching,
            Phase::Watching if elapsed < WINDOW => return,
            Phase::Watching if self.tally.shows_starved_readers() => Phase::Holding(Hold {
                free: self.tally.rates(now),
                allowed_at: now,
                passed_checks: 0,
            }),
            Phase::Watching => Phase::Watching,
            Phase::Holding(hold) if has_paused && hold.passed_checks == 0 => self.rest(),
            Phase::Holding(_) if has_paused || elapsed >= MAX_HOLD => {
                self.next_rest = WINDOW;
                Phase::Watching
            }
            Phase::Holding(hold) if elapsed < WINDOW * (hold.passed_checks + 1) => return,
            Phase::Holding(hold) if hold.has_helped(self.tally.rates(now)) => {
                hold.passed_checks += 1;
                return;
            }
            Phase::Holding(_) => self.rest(),
        };
        self.tally = Tally::new(now);
    }

    fn rest(&mut self) -> Phase {
        let rest = self.next_rest;
        self.next_rest = MAX_REST.min(rest * REST_FACTOR);
        Phase::Resting(rest)
    }
}

impl Hold {
    fn has_helped(&self, held: Rates) -> bool {
        let gain = held.read - self.free.read;
        let loss = self.free.published - held.published;
        gain >= loss * MIN_GAIN_PER_LOSS
    }
}

impl Tally {
    const fn new(since: Instant) -> Self {
        Self {
            since,
            published_bytes: 0,
            published_squares: 0.0,
            read_bytes: 0,
            reads: 0,
            scheduling_delay: Duration::ZERO,
        }
    }

    /// The first reads of a phase are spread over [`BURST`], because their rate would be far too high otherwise.
    fn rates(&self, now: Instant) -> Rates {
        let seconds = now.saturating_duration_since(self.since).max(BURST).as_secs_f64();
        Rates {
            published: self.published_bytes as f64 / seconds,
            read: self.read_bytes as f64 / seconds,
        }
    }

    fn shows_starved_readers(&self) -> bool {
        let is_saturated = self.scheduling_delay >= SATURATED_DELAY * self.reads;
        let falls_behind = self.read_bytes < self.published_bytes;
        let is_slow = (self.read_bytes as f64) < self.published_bytes as f64 * MIN_READ_RATIO;
        is_saturated && falls_behind && !is_slow
    }
}

#[cfg(test)]
mod tests;
