//! Decides how large a socket's buffer should be, from the bytes that pass through it. It has no IO, and is told the time.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::memory::SMALL_BUFFER_BYTES;

/// The largest buffer. Linux lets a client send 4 MiB ahead by default, and the kernel's bookkeeping may take half of a buffer.
pub(super) const LARGEST: usize = 8 << 20;
/// A buffer that limits the rate passes half of its size in each round trip. So it is busy if that takes less than the longest ones.
const BUSY_WITHIN: Duration = Duration::from_millis(500);
/// A buffer is idle if half of its size has not passed for this long.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// The factor by which a buffer grows. It stays ahead of TCP's slow start, which doubles the rate in each round trip.
const GROWTH: usize = 4;

/// The size of one buffer, and how much it is used.
#[derive(Clone, Copy, Debug)]
pub(super) struct BufferDemand {
    pub(super) size: usize,
    /// The most that the kernel is known to grant.
    largest: usize,
    /// Bytes that have passed `since` the last measurement.
    passed: usize,
    since: Instant,
    is_busy: bool,
}

impl BufferDemand {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            size: SMALL_BUFFER_BYTES,
            largest: LARGEST,
            passed: 0,
            since: now,
            is_busy: false,
        }
    }

    /// Takes note of what the kernel has granted. A buffer that has got less than its size does not ask for more until it has shrunk.
    pub(super) fn record_grant(&mut self, granted: usize) {
        self.largest = if granted < self.size { granted } else { LARGEST };
        self.size = self.size.min(granted);
    }

    /// Counts bytes that have passed. Returns a larger size if the buffer should grow. Most calls do not ask for the time.
    pub(super) fn record(&mut self, bytes: usize, now: impl FnOnce() -> Instant) -> Option<usize> {
        self.passed += bytes;
        if self.passed < self.size / 2 {
            return None;
        }
        let now = now();
        self.is_busy = now.duration_since(self.since) < BUSY_WITHIN;
        self.passed = 0;
        self.since = now;
        Some(self.wanted(now)).filter(|wanted| *wanted > self.size)
    }

    /// The size that the buffer could use.
    pub(super) fn wanted(&self, now: Instant) -> usize {
        if now.duration_since(self.since) >= IDLE_AFTER {
            SMALL_BUFFER_BYTES
        } else if self.is_busy {
            self.largest.min(self.size * GROWTH)
        } else {
            SMALL_BUFFER_BYTES.max(self.size / 2)
        }
    }
}

/// What a buffer takes from the memory for large buffers. A large one pays in full, so that its small size is left for a relay's buffer.
pub(super) const fn charge(size: usize) -> usize {
    if size > SMALL_BUFFER_BYTES { size } else { 0 }
}

/// The largest size with which all buffers fit into `memory`, if none gets more than it wants.
pub(super) fn fair_size(mut wanted: Vec<usize>, mut memory: usize) -> usize {
    wanted.sort_unstable();
    for (index, size) in wanted.iter().enumerate() {
        let part = memory / (wanted.len() - index);
        if charge(*size) > part {
            return part.max(SMALL_BUFFER_BYTES);
        }
        memory -= charge(*size);
    }
    LARGEST
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: usize = SMALL_BUFFER_BYTES;

    #[test]
    fn a_buffer_that_limits_the_rate_is_largest_after_five_round_trips() {
        let mut now = Instant::now();
        let mut demand = BufferDemand::new(now);
        for _ in 0..5 {
            now += Duration::from_millis(300);
            demand.size = demand.record(demand.size / 2, || now).unwrap();
        }
        assert_eq!(demand.size, LARGEST);
        assert_eq!(demand.record(LARGEST, || now), None);
        assert_eq!(demand.wanted(now), LARGEST);
        assert_eq!(demand.wanted(now + IDLE_AFTER), SMALL);
    }

    #[test]
    fn a_buffer_wants_no_more_than_the_kernel_has_granted() {
        let now = Instant::now();
        let mut demand = BufferDemand::new(now);
        demand.size = 1 << 20;
        demand.record_grant(416 << 10);
        assert_eq!(demand.record(LARGEST, || now), None);
        assert_eq!([demand.size, demand.wanted(now)], [416 << 10; 2]);
    }

    #[test]
    fn heartbeats_never_enlarge_a_buffer() {
        let mut now = Instant::now();
        let mut demand = BufferDemand::new(now);
        for _ in 0..1000 {
            now += Duration::from_millis(100);
            assert_eq!(demand.record(200, || now), None);
        }
    }

    #[test]
    fn those_that_want_much_share_what_the_others_leave() {
        let wanted = vec![LARGEST, SMALL, 1 << 20, LARGEST, SMALL];
        assert_eq!(fair_size(wanted.clone(), 17 << 20), LARGEST);
        assert_eq!(fair_size(wanted.clone(), 9 << 20), 4 << 20);
        assert_eq!(fair_size(wanted.clone(), 3 << 19), 1 << 19);
        assert_eq!(fair_size(wanted, 0), SMALL);
    }
}
