//! Spares idle copies most ticks. A tick costs them little work, but fetches their state into the processor's cache.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use felix_log::ShardKey;

use crate::base::fatal;

/// A copy that has rested for so many ticks gets only one of so many.
const TICKS: u64 = 10;

/// The copies that need every tick. With this list, a tick does not touch the others.
#[derive(Default)]
pub(super) struct Awake(Mutex<BTreeSet<ShardKey>>);

impl Awake {
    pub(super) fn keys(&self) -> Vec<ShardKey> {
        self.lock().iter().copied().collect()
    }

    /// Removes a closed copy.
    pub(super) fn forget(&self, key: ShardKey) {
        self.lock().remove(&key);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<ShardKey>> {
        self.0.lock().unwrap_or_else(fatal::poisoned)
    }
}

/// Counts for how many ticks one copy has rested, and keeps its entry in [`Awake`].
pub(super) struct Rest {
    key: ShardKey,
    ticks: u64,
    active: Arc<Awake>,
}

impl Rest {
    pub(super) fn new(key: ShardKey, active: Arc<Awake>) -> Self {
        active.lock().insert(key);
        Self {
            key,
            ticks: 0,
            active,
        }
    }

    pub(super) fn count_tick(&mut self, is_idle: bool) {
        if !is_idle {
            return self.end();
        }
        self.ticks += 1;
        if self.ticks == TICKS {
            self.active.lock().remove(&self.key);
        }
    }

    pub(super) fn end(&mut self) {
        if std::mem::take(&mut self.ticks) >= TICKS {
            self.active.lock().insert(self.key);
        }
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
    use felix_wire::{Incarnation, ShardId};

    use super::*;

    #[test]
    fn a_copy_is_awake_for_ten_ticks_after_an_input_or_a_tick_with_work() {
        let key = ShardKey {
            incarnation: Incarnation(7),
            shard: ShardId(0),
        };
        let active = Arc::<Awake>::default();
        let mut rest = Rest::new(key, Arc::clone(&active));
        for rouse in [Rest::end, |rest: &mut Rest| rest.count_tick(false), Rest::end] {
            for tick in 0..25 {
                assert_eq!(active.keys().contains(&key), tick < 10);
                rest.count_tick(true);
            }
            rouse(&mut rest);
        }
        active.forget(key);
        assert_eq!(active.keys(), []);
    }

    #[test]
    fn news_wakes_all_at_once() {
        let alarm = Alarm::default();
        assert!((0..25).filter(|tick| alarm.tick(tick / 13)).eq([0, 10, 13, 20]));
    }
}
