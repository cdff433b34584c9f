//! Finds out whether TCP is slower than UDP on the path to one broker. It has no IO and no clock.
//!
//! No rate proves that, because the program may have no more to do. So a TCP connection with a standing queue goes back to UDP for a
//! *trial*. The result holds for a pause, which doubles each time that it is repeated.

use std::time::{Duration, Instant};

use super::policy::doubled;
use crate::transport::SlowTcp;

/// A rate below this part of another one is lower by more than noise.
const CLEARLY_LOWER: f64 = 0.8;
/// The same for round trips, which vary more.
const CLEARLY_SHORTER: f64 = 0.5;
/// Below this many bytes a second, a connection is idle and not slow.
pub(super) const IDLE_RATE: f64 = 20e3;
/// Shorter samples show how TCP's buffers fill, and not what the path carries.
const SHORTEST_SAMPLE: Duration = Duration::from_millis(500);
/// A queue is standing after this many samples.
const QUEUED_SAMPLES: u32 = 3;
/// A shard's window of 1 MiB waits this long at 100 MB/s. A busy machine alone delays packets by a few milliseconds.
const SHORTEST_QUEUE: Duration = Duration::from_millis(10);
/// A trial measures this much bulk. It is short, because UDP may have only half the rate of TCP.
const TRIAL_TIME: Duration = Duration::from_millis(750);
/// A trial waits this long for bulk. A later load says nothing about the one that has queued.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a move, and the first one after an undecided trial.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
/// The first pause after TCP was found faster. It is longer, because each trial costs such a connection throughput.
const FASTER_TCP_PAUSE: Duration = Duration::from_secs(20);
/// The first pause after TCP was found slower. An outcome is also forgotten this long after its pause.
const LONG_PAUSE: Duration = Duration::from_secs(600);

/// What a connection has carried between two samples.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) time: Duration,
    /// Bytes a second, in the busier direction.
    pub(super) rate: f64,
    /// By how much the round trip exceeds the shortest one.
    pub(super) delay: Duration,
}

/// What one TCP connection has shown.
#[derive(Clone, Copy, Default)]
pub(super) struct TcpHistory {
    /// UDP has to beat this, and not the last rate, which may be that of a lull.
    highest_rate: f64,
    queued_samples: u32,
    /// The last of those samples, and whether no other has followed it.
    queued: Load,
    is_queued: bool,
}

impl TcpHistory {
    pub(super) fn sample(&mut self, load: Load) {
        if load.time < SHORTEST_SAMPLE {
            return;
        }
        self.highest_rate = self.highest_rate.max(load.rate);
        self.is_queued = load.delay >= SHORTEST_QUEUE && load.rate >= IDLE_RATE;
        if self.is_queued {
            self.queued = load;
            self.queued_samples = self.queued_samples.saturating_add(1);
        } else if load.rate >= self.queued.rate * CLEARLY_LOWER {
            // A lull does not reset the count, or short waves would never have a trial.
            self.queued_samples = 0;
        }
    }

    fn is_faster_than(&self, udp_rate: f64) -> bool {
        udp_rate < self.highest_rate * CLEARLY_LOWER
    }
}

/// The result of a trial.
#[derive(Clone, Copy)]
enum Outcome {
    /// TCP is used again. It was faster although its packets had this delay.
    TcpIsFaster(Duration),
    /// UDP is kept, because it may have room that the load has not shown.
    Undecided,
    TcpIsSlower(SlowTcp),
}

struct Trial {
    tcp: TcpHistory,
    /// Since when the former connection carries nothing. Until then, UDP has only a part of the load.
    began: Option<Instant>,
    /// The time in which UDP has carried bulk, and the bytes.
    time: Duration,
    bytes: f64,
}

impl Trial {
    /// Returns the outcome once there is one.
    fn sample(&mut self, load: Load, is_bulk: bool, now: Instant) -> Option<Outcome> {
        let age = now.saturating_duration_since(self.began?);
        if is_bulk && load.time <= age {
            self.time += load.time;
            self.bytes += load.rate * load.time.as_secs_f64();
        }
        if self.time < TRIAL_TIME {
            return (age >= TRIAL_TIMEOUT).then_some(Outcome::Undecided);
        }
        let tcp = self.tcp;
        let udp_rate = self.bytes / self.time.as_secs_f64();
        if tcp.is_faster_than(udp_rate) {
            return Some(Outcome::TcpIsFaster(tcp.queued.delay));
        }
        // If the delay stays, it is that of a busy machine, and the program has raised the rate.
        let is_slower = tcp.highest_rate < udp_rate * CLEARLY_LOWER
            && load.delay < tcp.queued.delay.mul_f64(CLEARLY_SHORTER);
        Some(if is_slower {
            Outcome::TcpIsSlower(SlowTcp {
                udp_bytes_per_second: udp_rate as u64,
                tcp_bytes_per_second: tcp.highest_rate as u64,
            })
        } else {
            Outcome::Undecided
        })
    }
}

/// The pause after one kind of outcome.
#[derive(Default)]
struct Pause {
    ends: Option<Instant>,
    repeats: u32,
}

impl Pause {
    /// Returns when it ends.
    fn begin(&mut self, first: Duration, now: Instant) -> Instant {
        let is_repeat = self.ends.is_some_and(|ends| now < ends + LONG_PAUSE);
        self.repeats = if is_repeat { self.repeats + 1 } else { 0 };
        *self.ends.insert(now + doubled(first, self.repeats))
    }
}

/// What the connections to one address have found.
pub(in crate::link) struct Comparison {
    /// When UDP was last left, and with which rate.
    moved_at: Instant,
    udp_rate: f64,
    trial: Option<Trial>,
    /// The last outcome, and until when it holds.
    outcome: Option<Outcome>,
    pause_ends: Instant,
    after_faster: Pause,
    after_undecided: Pause,
    after_slower: Pause,
    sampled_at: Instant,
}

impl Comparison {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            moved_at: now,
            udp_rate: 0.0,
            trial: None,
            outcome: None,
            pause_ends: now,
            after_faster: Pause::default(),
            after_undecided: Pause::default(),
            after_slower: Pause::default(),
            sampled_at: now,
        }
    }

    /// The last outcome, during its pause.
    fn holding(&self, now: Instant) -> Option<Outcome> {
        self.outcome.filter(|_| now < self.pause_ends)
    }

    pub(super) fn allows_tcp(&self, now: Instant) -> bool {
        self.trial.is_none() && (self.holding(now).is_none() || self.is_tcp_faster(now))
    }

    pub(super) fn is_tcp_faster(&self, now: Instant) -> bool {
        matches!(self.holding(now), Some(Outcome::TcpIsFaster(_)))
    }

    /// A pause spares TCP the trials only while it is as good as it was.
    pub(super) fn is_trial_due(&self, tcp: &TcpHistory, now: Instant) -> bool {
        // A lower rate alone may be a lull, and a longer delay alone a busy machine.
        let has_worsened = tcp.queued.rate < self.udp_rate
            && matches!(
                self.holding(now),
                Some(Outcome::TcpIsFaster(delay)) if delay < tcp.queued.delay.mul_f64(CLEARLY_SHORTER)
            );
        // The move has a pause too, so that a short job which gains from it has no trial.
        let is_in_pause = now < self.pause_ends.max(self.moved_at + FIRST_PAUSE);
        let is_spared = is_in_pause && tcp.is_faster_than(self.udp_rate) && !has_worsened;
        tcp.is_queued && tcp.queued_samples >= QUEUED_SAMPLES && !is_spared
    }

    /// The rates because of which TCP is avoided now.
    pub(super) fn finding(&self, now: Instant) -> Option<SlowTcp> {
        match self.holding(now)? {
            Outcome::TcpIsSlower(found) => Some(found),
            Outcome::TcpIsFaster(_) | Outcome::Undecided => None,
        }
    }

    /// Whether the address has had no connection for so long that it can be forgotten.
    pub(super) fn is_stale(&self, now: Instant) -> bool {
        now >= self.pause_ends && now - self.sampled_at > LONG_PAUSE
    }

    pub(super) const fn record_use(&mut self, now: Instant) {
        self.sampled_at = now;
    }

    pub(super) const fn record_move_to_tcp(&mut self, udp_rate: f64, now: Instant) {
        self.udp_rate = udp_rate;
        self.moved_at = now;
    }

    pub(super) fn record_return(&mut self, tcp: TcpHistory, now: Instant) {
        if self.is_trial_due(&tcp, now) {
            self.trial = Some(Trial {
                tcp,
                began: None,
                time: Duration::ZERO,
                bytes: 0.0,
            });
        }
    }

    /// Records that the TCP connection which was left carries nothing any more.
    pub(super) fn record_drained(&mut self, now: Instant) {
        if let Some(trial) = &mut self.trial {
            trial.began.get_or_insert(now);
        }
    }

    pub(super) fn sample_udp(&mut self, load: Load, is_bulk: bool, now: Instant) {
        let trial = self.trial.as_mut();
        let Some(outcome) = trial.and_then(|trial| trial.sample(load, is_bulk, now)) else {
            return;
        };
        self.trial = None;
        self.outcome = Some(outcome);
        self.pause_ends = match outcome {
            Outcome::TcpIsFaster(_) => self.after_faster.begin(FASTER_TCP_PAUSE, now),
            Outcome::Undecided => self.after_undecided.begin(FIRST_PAUSE, now),
            Outcome::TcpIsSlower(_) => self.after_slower.begin(LONG_PAUSE, now),
        };
    }
}
