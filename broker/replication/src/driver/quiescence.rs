//! Decides when a replica is quiescent, and so gets only one tick a second. A tick of an idle replica computes little, but it
//! still costs time, because it loads the replica's state into the CPU cache.

/// A replica is quiescent after this number of idle ticks in a row.
const IDLE_TICKS: u64 = 10;

/// The number of ticks since the replica last had an input or a tick with work.
#[derive(Debug, Default)]
pub(super) struct Quiescence(u64);

impl Quiescence {
    /// Returns whether the replica has become quiescent with this tick.
    pub(super) const fn count_idle_tick(&mut self) -> bool {
        self.0 += 1;
        self.0 == IDLE_TICKS
    }

    /// Returns whether the replica was quiescent.
    pub(super) fn wake(&mut self) -> bool {
        std::mem::take(&mut self.0) >= IDLE_TICKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_quiescent_ten_ticks_after_its_last_work() {
        let mut quiescence = Quiescence::default();
        for idle_ticks in [25, 9, 10] {
            let changes = (1..=idle_ticks).filter(|_| quiescence.count_idle_tick());
            assert!(changes.eq((idle_ticks >= 10).then_some(10)));
            assert_eq!(quiescence.wake(), idle_ticks >= 10);
        }
    }
}
