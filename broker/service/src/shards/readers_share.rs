//! Divides a saturated broker between publishers and those who read its logs.
//!
//! Each stream whose log is read has a [`Rule`] that holds its publishers back for its readers. So a reader never makes the publishers of
//! another stream wait. One more rule holds all reads of logs back for all publishers, because a replay takes the processor from everybody.

mod rule;

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use felix_wire::Incarnation;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time;

use rule::{FOR_PUBLISHERS, FOR_READERS, MAX_PAUSE, MAX_REST, Rule};

/// Batches of at most this size neither wait nor count, so a small publisher keeps its latency beside those that flood its stream.
const SMALL_BATCH_BYTES: usize = 4 << 10;
/// Maximum number of streams with a rule. The publishers of further streams are not held back.
const MAX_STREAMS: usize = 256;
/// Publishers are watched for this long after a read. It exceeds the wait of readers that are held back.
const ACTIVE_AFTER_READ: Duration = MAX_PAUSE.saturating_mul(5);

/// A read of a log for a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRead {
    pub(crate) bytes: u64,
    /// See [`DiskReads::scheduling_delay`](super::disk_reads::DiskReads::scheduling_delay).
    pub(crate) scheduling_delay: Duration,
}

/// The rules of a broker. A stream is known by the incarnation of its shards.
#[derive(Debug)]
pub(crate) struct ReadersShare {
    /// Whether any log was read lately. Publishers look at nothing else while it is false.
    is_active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    for_readers: HashMap<Incarnation, Rule>,
    for_publishers: Rule,
    last_read: Instant,
}

impl ReadersShare {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            is_active: AtomicBool::new(false),
            state: Mutex::new(State {
                for_readers: HashMap::new(),
                for_publishers: Rule::new(&FOR_PUBLISHERS, now),
                last_read: now,
            }),
        }
    }

    /// Returns how long a read of a log has to wait, if it has to.
    pub(crate) fn admit_read(&self, now: Instant) -> Option<Duration> {
        let wait = self.state.lock().for_publishers.poll_wait(now);
        (!wait.is_zero()).then_some(wait)
    }

    pub(crate) fn record_read(&self, stream: Incarnation, read: LogRead, now: Instant) {
        let mut state = self.state.lock();
        state.last_read = now;
        self.is_active.store(true, Relaxed);
        state.for_publishers.record_held(read.bytes, now);
        state
            .for_publishers
            .record_scheduling_delay(read.scheduling_delay);
        if let Some(rule) = state.rule_for_readers(stream, now) {
            rule.record_favoured(read.bytes, now);
            rule.record_scheduling_delay(read.scheduling_delay);
        }
    }

    /// Counts a batch, and returns how long it has to wait, if it has to. `now` is called only while logs are read.
    pub(crate) fn admit_batch(
        &self,
        stream: Incarnation,
        bytes: usize,
        now: impl FnOnce() -> Instant,
    ) -> Option<Duration> {
        if bytes <= SMALL_BATCH_BYTES || !self.is_active.load(Relaxed) {
            return None;
        }
        let now = now();
        let mut state = self.state.lock();
        if now > state.last_read + ACTIVE_AFTER_READ {
            self.is_active.store(false, Relaxed);
        }
        state.for_publishers.record_favoured(bytes as u64, now);
        let rule = state.for_readers.get_mut(&stream)?;
        let wait = rule.poll_wait(now);
        rule.record_held(bytes as u64, now);
        (!wait.is_zero()).then(|| wait.mul_f64(rule.part_of_wait(bytes as u64)))
    }
}

impl State {
    /// Adds the stream's rule if it has none, unless there are too many.
    fn rule_for_readers(&mut self, stream: Incarnation, now: Instant) -> Option<&mut Rule> {
        let rules = &mut self.for_readers;
        if !rules.contains_key(&stream) {
            rules.retain(|_, rule| now < rule.last_favoured() + MAX_REST);
            if rules.len() == MAX_STREAMS {
                return None;
            }
        }
        Some(
            rules
                .entry(stream)
                .or_insert_with(|| Rule::new(&FOR_READERS, now)),
        )
    }
}

/// Waits, and counts the time. The future is boxed, so that the tasks which never wait stay small.
pub(crate) fn hold_back(wait: Duration, seconds: &Counter<f64>) -> impl Future<Output = ()> {
    Box::pin(async move {
        let began = Instant::now();
        time::sleep(wait).await;
        seconds.inc_by(began.elapsed().as_secs_f64());
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: LogRead = LogRead {
        bytes: 1 << 20,
        scheduling_delay: Duration::from_millis(2),
    };
    const READ_STREAM: Incarnation = Incarnation(1);
    const OTHER_STREAM: Incarnation = Incarnation(2);

    /// A saturated broker on which each read was followed by such a batch for a while, and the time at the end of that.
    fn after_batches(stream: Incarnation, bytes: usize) -> (ReadersShare, Instant) {
        let mut now = Instant::now();
        let share = ReadersShare::new(now);
        for _ in 0..30 {
            now += Duration::from_millis(10);
            share.record_read(READ_STREAM, READ, now);
            share.admit_batch(stream, bytes, || now);
        }
        (share, now)
    }

    #[test]
    fn only_large_batches_of_the_stream_that_is_read_wait_and_only_while_it_is_read() {
        let large = 4 << 20;
        let (share, now) = after_batches(READ_STREAM, large);
        assert!(share.admit_batch(READ_STREAM, large, || now).is_some());
        assert_eq!(share.admit_read(now), None);
        assert_eq!(share.admit_batch(READ_STREAM, SMALL_BATCH_BYTES, || now), None);
        assert_eq!(share.admit_batch(OTHER_STREAM, large, || now), None);
        assert_eq!(
            share.admit_batch(READ_STREAM, large, || now + 2 * ACTIVE_AFTER_READ),
            None
        );
        share.admit_batch(READ_STREAM, large, || unreachable!("no log is read"));
    }

    #[test]
    fn a_smaller_batch_waits_only_for_its_part() {
        let (share, now) = after_batches(READ_STREAM, 4 << 20);
        let [large, small] = [4 << 20, 16 << 10].map(|bytes| share.admit_batch(READ_STREAM, bytes, || now));
        assert!(small.unwrap() < large.unwrap() / 50, "{small:?} and {large:?}");
    }

    #[test]
    fn a_replay_waits_for_the_publishers_of_any_stream_unless_they_send_little() {
        let (share, now) = after_batches(OTHER_STREAM, 128 << 10);
        assert!(share.admit_read(now).is_some());
        let (share, now) = after_batches(OTHER_STREAM, 8 << 10);
        assert_eq!(share.admit_read(now), None);
    }

    #[test]
    fn the_rules_are_bounded_and_old_ones_make_room() {
        let now = Instant::now();
        let share = ReadersShare::new(now);
        for stream in 0..2 * MAX_STREAMS as u128 {
            share.record_read(Incarnation(stream), READ, now);
        }
        assert_eq!(share.state.lock().for_readers.len(), MAX_STREAMS);
        share.record_read(Incarnation(u128::MAX), READ, now + MAX_REST);
        assert_eq!(share.state.lock().for_readers.len(), 1);
    }
}
