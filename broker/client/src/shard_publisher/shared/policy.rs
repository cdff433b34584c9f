//! Decides when a shard's publisher asks for a channel, and which batches it sends there. It is pure.

use std::time::{Duration, Instant};

use felix_wire::MAX_CHANNEL_BATCH_BYTES;

/// With fewer shards, few batches come together, and each shard is better off with a window of its own.
const MIN_SHARDS: u32 = 16;
/// The time on a QUIC stream of its own after an eviction. It doubles while evictions follow each other, because each move costs the shard
/// two round trips.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_mins(10);
/// After this long without an eviction, the next pause is the first one again.
const CALM_TIME: Duration = Duration::from_mins(1);

/// On a full link, a quiet shard would wait behind the batches of all busy ones. Smaller batches stay, because an overloaded broker looks
/// like a full link too, and sharing gains most there.
const MAX_BYTES_ON_FULL_LINK: usize = 16 << 10;

/// Whether a batch of this size may take a channel.
pub(super) fn is_small(bytes: usize, is_link_full: impl FnOnce() -> bool) -> bool {
    bytes <= MAX_BYTES_ON_FULL_LINK || (bytes <= MAX_CHANNEL_BATCH_BYTES && !is_link_full())
}

#[derive(Debug)]
pub(crate) struct Sharing {
    is_wanted: bool,
    /// The end and the length of the last pause.
    pause: Option<(Instant, Duration)>,
}

impl Sharing {
    /// The replies to a requester need the flow control of their own shard.
    pub(crate) const fn new(shards: u32, is_requester: bool) -> Self {
        Self {
            is_wanted: shards >= MIN_SHARDS && !is_requester,
            pause: None,
        }
    }

    pub(crate) fn wants_channel(&self, now: Instant) -> bool {
        self.is_wanted && self.pause.is_none_or(|(end, _)| end <= now)
    }

    /// Begins a pause, unless one is running. Returns its end, or `None` if the shard never wants a channel.
    pub(crate) fn pause(&mut self, now: Instant) -> Option<Instant> {
        let length = match self.pause {
            Some((end, _)) if now < end => return Some(end),
            Some((end, length)) if now < end + CALM_TIME => (length * 2).min(LAST_PAUSE),
            Some(_) | None => FIRST_PAUSE,
        };
        self.pause = self.is_wanted.then_some((now + length, length));
        self.pause.map(|(end, _)| end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_publishers_of_many_shards_want_a_channel() {
        let wants = |shards, is_requester| Sharing::new(shards, is_requester).wants_channel(Instant::now());
        assert_eq!(
            [wants(15, false), wants(16, false), wants(16, true)],
            [false, true, false]
        );
        assert_eq!(Sharing::new(15, false).pause(Instant::now()), None);
    }

    #[test]
    fn a_full_link_takes_only_the_smallest_batches_on_a_channel() {
        let sizes = [16 << 10, 17 << 10, 128 << 10, 129 << 10];
        assert_eq!(
            sizes.map(|bytes| is_small(bytes, || false)),
            [true, true, true, false]
        );
        assert_eq!(
            sizes.map(|bytes| is_small(bytes, || true)),
            [true, false, false, false]
        );
    }

    #[test]
    fn pauses_double_up_to_a_limit_and_begin_anew_after_a_calm_time() {
        let mut sharing = Sharing::new(MIN_SHARDS, false);
        let mut now = Instant::now();
        let mut evict_after = |wait: Duration| {
            let evicted_at = now + wait;
            assert!(sharing.wants_channel(evicted_at));
            now = sharing.pause(evicted_at).unwrap();
            assert_eq!(sharing.pause(evicted_at), Some(now));
            assert!(!sharing.wants_channel(evicted_at));
            (now - evicted_at).as_secs()
        };
        let pauses = [Duration::ZERO; 12].map(&mut evict_after);
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
        assert_eq!(evict_after(CALM_TIME), 1);
    }
}
