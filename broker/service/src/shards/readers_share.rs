//! Gives readers that have fallen behind their share of a saturated broker, by holding back the publishers of their stream.
//!
//! Each stream whose log is read has its own [`Rule`], so only the batches of that stream wait.

mod rule;

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use felix_wire::Incarnation;
use parking_lot::Mutex;

pub(crate) use rule::LogRead;
use rule::{MAX_PAUSE, MAX_REST, Rule};

/// Batches of at most this size neither wait nor count, so a small publisher keeps its latency beside those that flood its stream.
const SMALL_BATCH_BYTES: usize = 4 << 10;
/// A shorter wait is left out, and adds to those of later batches. On a saturated broker any sleep takes milliseconds, which would
/// slow a publisher of many modest batches down far more than the rule intends.
const MIN_WAIT: Duration = Duration::from_millis(10);
/// Maximum number of streams with a rule. The publishers of further streams are not held back.
const MAX_STREAMS: usize = 256;

/// The rules of a broker. A stream is known by the incarnation of its shards.
#[derive(Debug, Default)]
pub(crate) struct ReadersShare {
    /// Whether any log was read lately. Publishers look at nothing else while it is false.
    is_active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    rules: HashMap<Incarnation, Rule>,
    last_read: Option<Instant>,
}

impl ReadersShare {
    pub(crate) fn record_read(&self, stream: Incarnation, read: LogRead, now: Instant) {
        let mut state = self.state.lock();
        state.last_read = Some(now);
        self.is_active.store(true, Relaxed);
        let rules = &mut state.rules;
        if !rules.contains_key(&stream) {
            rules.retain(|_, rule| now < rule.last_read() + MAX_REST);
            if rules.len() == MAX_STREAMS {
                return;
            }
        }
        let rule = rules.entry(stream).or_insert_with(|| Rule::new(now));
        rule.record_read(read, now);
    }

    /// Counts a batch, and returns how long it has to wait. `now` is called only while logs are read.
    pub(crate) fn charge(
        &self,
        stream: Incarnation,
        bytes: usize,
        now: impl FnOnce() -> Instant,
    ) -> Duration {
        if bytes <= SMALL_BATCH_BYTES || !self.is_active.load(Relaxed) {
            return Duration::ZERO;
        }
        let now = now();
        let mut state = self.state.lock();
        if state.last_read.is_none_or(|at| now > at + MAX_PAUSE) {
            self.is_active.store(false, Relaxed);
        }
        let rule = state.rules.get_mut(&stream);
        let wait = rule.map(|rule| rule.charge(bytes as u64, now));
        wait.filter(|wait| *wait >= MIN_WAIT).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: LogRead = LogRead {
        bytes: 1 << 20,
        scheduling_delay: Duration::from_millis(2),
    };
    const LARGE: usize = 4 << 20;

    #[test]
    fn only_large_batches_of_the_stream_that_is_read_wait_and_only_while_it_is_read() {
        let share = ReadersShare::default();
        let (read, other) = (Incarnation(1), Incarnation(2));
        let mut now = Instant::now();
        for _ in 0..30 {
            now += Duration::from_millis(10);
            share.record_read(read, READ, now);
            share.charge(read, LARGE, || now);
        }
        let wait = share.charge(read, LARGE, || now);
        assert!(wait > Duration::ZERO);
        assert_eq!(share.charge(read, LARGE / 256, || now), Duration::ZERO);
        assert_eq!(share.charge(read, SMALL_BATCH_BYTES, || now), Duration::ZERO);
        assert_eq!(share.charge(other, LARGE, || now), Duration::ZERO);
        assert_eq!(share.charge(read, LARGE, || now + 2 * MAX_PAUSE), Duration::ZERO);
        share.charge(read, LARGE, || unreachable!("no log is read"));
    }

    #[test]
    fn the_rules_are_bounded_and_old_ones_make_room() {
        let share = ReadersShare::default();
        let now = Instant::now();
        for stream in 0..2 * MAX_STREAMS as u128 {
            share.record_read(Incarnation(stream), READ, now);
        }
        assert_eq!(share.state.lock().rules.len(), MAX_STREAMS);
        share.record_read(Incarnation(u128::MAX), READ, now + MAX_REST);
        assert_eq!(share.state.lock().rules.len(), 1);
    }
}
