//! Divides a saturated broker between publishers and the readers of its logs.
//!
//! Each stream whose log is read has a [`Rule`] that holds its publishers back for readers that they starve. So only the batches of
//! that stream wait. One more rule holds all replays back for all publishers, because a replay takes the processor from everybody.

mod replay_detector;
mod rule;

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use felix_wire::Incarnation;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time;

use replay_detector::ReplayDetector;
use rule::{FOR_PUBLISHERS, FOR_READERS, MAX_PAUSE, MAX_REST, MAX_WAIT, Rule};

/// Batches of at most this size neither wait nor count for readers, so a small publisher keeps its latency beside those that flood
/// its stream.
const SMALL_BATCH_BYTES: u64 = 4 << 10;
/// A shorter wait is left out, and adds to the later ones. On a saturated broker any sleep takes milliseconds, which would
/// slow a publisher of many modest batches down far more than the rule intends.
const MIN_WAIT: Duration = Duration::from_millis(10);
/// Maximum number of streams with a rule. Nobody waits in further streams.
const MAX_STREAMS: usize = 256;
/// Batches are counted for this long after a read.
const ACTIVE_AFTER_READ: Duration = MAX_PAUSE.saturating_add(MAX_WAIT);

/// A read of the log for a client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRead {
    pub(crate) bytes: u64,
    /// See [`DiskReads::scheduling_delay`](crate::shards::disk_reads::DiskReads::scheduling_delay).
    pub(crate) scheduling_delay: Duration,
}

/// The rules of a broker. A stream is known by the incarnation of its shards.
#[derive(Debug, Default)]
pub(crate) struct ReadersShare {
    /// Whether any log was read lately. Publishers look at nothing else while it is false.
    is_active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    streams: HashMap<Incarnation, StreamState>,
    /// `None` before the first replay.
    for_publishers: Option<Rule>,
    last_read: Option<Instant>,
}

/// A stream whose log was read lately.
#[derive(Debug)]
struct StreamState {
    for_readers: Rule,
    detector: ReplayDetector,
    last_read_bytes: u64,
}

impl ReadersShare {
    /// How long a read of at most `credit` bytes has to wait. Its size is estimated from the stream's last read.
    pub(crate) fn wait_before_read(&self, stream: Incarnation, credit: u64, now: Instant) -> Duration {
        let state = &mut *self.state.lock();
        let replayed = state
            .streams
            .get(&stream)
            .filter(|stream| stream.detector.is_replay());
        let Some((stream, rule)) = replayed.zip(state.for_publishers.as_mut()) else {
            return Duration::ZERO;
        };
        let wait = rule.poll_wait(now);
        due_part(rule, wait, credit.min(stream.last_read_bytes))
    }

    pub(crate) fn record_read(&self, stream: Incarnation, read: LogRead, now: Instant) {
        let mut state = self.state.lock();
        state.last_read = Some(now);
        self.is_active.store(true, Relaxed);
        let Some(stream) = state.find_or_add(stream, now) else {
            return;
        };
        stream.for_readers.record_favoured(read.bytes, now);
        stream.for_readers.record_scheduling_delay(read.scheduling_delay);
        stream.detector.record_read(read.bytes);
        stream.last_read_bytes = read.bytes;
        if stream.detector.is_replay() {
            let rule = &mut state.for_publishers;
            let rule = rule.get_or_insert_with(|| Rule::new(&FOR_PUBLISHERS, now));
            rule.record_held(read.bytes, now);
            rule.record_scheduling_delay(read.scheduling_delay);
        }
    }

    /// Counts a batch, and returns how long it has to wait. `now` is called only while logs are read.
    pub(crate) fn charge(
        &self,
        stream: Incarnation,
        bytes: usize,
        now: impl FnOnce() -> Instant,
    ) -> Duration {
        if !self.is_active.load(Relaxed) {
            return Duration::ZERO;
        }
        let (now, bytes) = (now(), bytes as u64);
        let mut state = self.state.lock();
        if state.last_read.is_none_or(|at| now > at + ACTIVE_AFTER_READ) {
            self.is_active.store(false, Relaxed);
        }
        if let Some(rule) = &mut state.for_publishers {
            rule.record_favoured(bytes, now);
        }
        let Some(stream) = state.streams.get_mut(&stream) else {
            return Duration::ZERO;
        };
        stream.detector.record_batch(bytes);
        if bytes <= SMALL_BATCH_BYTES {
            return Duration::ZERO;
        }
        let rule = &mut stream.for_readers;
        let wait = rule.poll_wait(now);
        rule.record_held(bytes, now);
        due_part(rule, wait, bytes)
    }
}

/// The part of a rule's `wait` that is due for these bytes.
fn due_part(rule: &Rule, wait: Duration, bytes: u64) -> Duration {
    let wait = wait.mul_f64(rule.part_of_wait(bytes));
    if wait < MIN_WAIT { Duration::ZERO } else { wait }
}

impl State {
    /// `None` if there are too many other streams.
    fn find_or_add(&mut self, stream: Incarnation, now: Instant) -> Option<&mut StreamState> {
        let streams = &mut self.streams;
        if !streams.contains_key(&stream) {
            streams.retain(|_, stream| now < stream.for_readers.last_favoured() + MAX_REST);
            if streams.len() == MAX_STREAMS {
                return None;
            }
        }
        Some(streams.entry(stream).or_insert_with(|| StreamState {
            for_readers: Rule::new(&FOR_READERS, now),
            detector: ReplayDetector::default(),
            last_read_bytes: 0,
        }))
    }
}

/// Waits, and counts the time. The future is boxed, so that the tasks which never wait stay small.
pub(crate) fn hold_back(wait: Duration, seconds: &Counter<f64, AtomicU64>) -> impl Future<Output = ()> {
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
    const LARGE: usize = 4 << 20;

    /// A saturated broker on which each read was followed by such a batch for a little more than a window, and the time after that.
    fn after_batches(stream: Incarnation, bytes: usize) -> (ReadersShare, Instant) {
        let (share, mut now) = (ReadersShare::default(), Instant::now());
        for _ in 0..30 {
            now += Duration::from_millis(10);
            share.record_read(READ_STREAM, READ, now);
            share.charge(stream, bytes, || now);
        }
        (share, now)
    }

    #[test]
    fn only_large_batches_of_the_stream_that_is_read_wait_and_only_while_it_is_read() {
        let (share, now) = after_batches(READ_STREAM, LARGE);
        let wait = |stream, bytes, after| share.charge(stream, bytes, || now + after);
        assert!(wait(READ_STREAM, LARGE, Duration::ZERO) > Duration::ZERO);
        for (stream, bytes, after) in [
            (READ_STREAM, LARGE / 256, Duration::ZERO),
            (READ_STREAM, SMALL_BATCH_BYTES as usize, Duration::ZERO),
            (OTHER_STREAM, LARGE, Duration::ZERO),
            (READ_STREAM, LARGE, 2 * MAX_PAUSE),
            (READ_STREAM, LARGE, 2 * ACTIVE_AFTER_READ),
        ] {
            assert_eq!(wait(stream, bytes, after), Duration::ZERO, "{bytes} {after:?}");
        }
        share.charge(READ_STREAM, LARGE, || unreachable!("no log is read"));
    }

    #[test]
    fn a_replay_waits_for_any_publisher_and_consumers_that_catch_up_do_not() {
        for (stream, bytes, waits) in [
            (OTHER_STREAM, 100, true),
            (OTHER_STREAM, 256 << 10, true),
            (READ_STREAM, 100, true),
            (READ_STREAM, 32 << 10, false),
        ] {
            let (share, now) = after_batches(stream, bytes);
            let wait = |stream, credit| share.wait_before_read(stream, credit, now);
            assert_eq!(
                !wait(READ_STREAM, READ.bytes).is_zero(),
                waits,
                "{stream:?} {bytes}"
            );
            assert_eq!(wait(READ_STREAM, 16 << 10), Duration::ZERO);
            assert_eq!(wait(OTHER_STREAM, READ.bytes), Duration::ZERO);
        }
    }

    #[test]
    fn small_reads_of_another_stream_do_not_wait_beside_a_replay() {
        let (share, now) = after_batches(Incarnation(3), 100);
        share.record_read(OTHER_STREAM, LogRead { bytes: 2000, ..READ }, now);
        let waits = |stream| !share.wait_before_read(stream, READ.bytes, now).is_zero();
        assert_eq!([READ_STREAM, OTHER_STREAM].map(waits), [true, false]);
    }

    #[test]
    fn the_streams_are_bounded_and_old_ones_make_room() {
        let (share, now) = (ReadersShare::default(), Instant::now());
        for stream in 0..2 * MAX_STREAMS as u128 {
            share.record_read(Incarnation(stream), READ, now);
        }
        assert_eq!(share.state.lock().streams.len(), MAX_STREAMS);
        share.record_read(Incarnation(u128::MAX), READ, now + MAX_REST);
        assert_eq!(share.state.lock().streams.len(), 1);
    }
}
