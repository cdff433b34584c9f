//! Spares idle followers most ticks. A tick costs them little work, but fetches their state into the processor's cache.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A copy that has rested for so many ticks gets only one of so many.
const TICKS: u64 = 10;

/// For how many ticks one copy has rested. It is changed under the copy's lock, and read without.
#[derive(Default)]
pub(super) struct Rest(AtomicU64);

impl Rest {
    pub(super) fn count_tick(&self, rests: bool) {
        self.0
            .store(if rests { self.0.load(Relaxed) + 1 } else { 0 }, Relaxed);
    }

    pub(super) fn end(&self) {
        self.0.store(0, Relaxed);
    }

    pub(super) fn is_deep(&self) -> bool {
        self.0.load(Relaxed) >= TICKS
    }
}

/// Decides which ticks are for all copies.
#[derive(Default)]
pub(super) struct Alarm {
    ticks: AtomicU64,
    seen: AtomicU64,
}

impl Alarm {
    /// `news` is a number that changes whenever a shard gets another leader or a broker is lost.
    pub(super) fn tick(&self, news: u64) -> bool {
        let is_time = self.ticks.fetch_add(1, Relaxed).is_multiple_of(TICKS);
        self.seen.swap(news, Relaxed) != news || is_time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_wakes_all_at_once() {
        let alarm = Alarm::default();
        assert!((0..25).filter(|tick| alarm.tick(tick / 13)).eq([0, 10, 13, 20]));
    }
}
