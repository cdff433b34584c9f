//! How quickly a group finishes its jobs in a shard, as its ticks see it.

use core::{mem, time::Duration};

/// A group is fast if it finishes this many jobs between two ticks.
const FAST: u64 = 1000;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The jobs that were finished since the last tick.
    finished: u64,
    is_fast: bool,
    /// The last tick at which the group had finished a job, or had none to do.
    moved_at: Option<Duration>,
    stalled_for: Duration,
}

impl Progress {
    pub(crate) const fn count_finished(&mut self, jobs: u64) {
        self.finished = self.finished.saturating_add(jobs);
    }

    pub(crate) fn tick(&mut self, now: Duration, has_work: bool) {
        let finished = mem::take(&mut self.finished);
        self.is_fast = finished >= FAST;
        self.moved_at.take_if(|_| finished > 0 || !has_work);
        self.stalled_for = now.saturating_sub(*self.moved_at.get_or_insert(now));
    }

    pub(crate) const fn is_fast(&self) -> bool {
        self.is_fast
    }

    /// For how long the group has had members and lag, and has finished nothing.
    pub(crate) const fn stalled_for(&self) -> Duration {
        if self.finished > 0 {
            Duration::ZERO
        } else {
            self.stalled_for
        }
    }
}
