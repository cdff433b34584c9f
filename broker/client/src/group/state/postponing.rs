//! How a member postpones records: those of its program's jobs, and those that arrive before their publisher's time.

use std::time::Instant;

use felix_wire::Outcome;

use super::{JobKey, State};

impl State {
    /// Whether a job's shard takes a postponement. That of a former incarnation is not sent anyway.
    pub(in crate::group) fn may_postpone(&self, key: &JobKey) -> bool {
        let lease = self.in_progress.lease(key);
        let shard = &self.shards[lease.shard];
        shard.may_postpone || shard.epoch != lease.epoch
    }

    pub(in crate::group) fn allow_postponing(&mut self, index: usize) {
        self.shards[index].may_postpone = true;
    }

    /// Returns records to their shard until the given times. An older broker gets nacks, because those do not come early either.
    pub(super) fn postpone_unseen(&mut self, index: usize, early: &[(u64, Instant)]) {
        if early.is_empty() {
            return;
        }
        let shard = &mut self.shards[index];
        let outcome = if shard.may_postpone {
            Outcome::Postpone
        } else {
            Outcome::Nack
        };
        for (offset, until) in early {
            shard.settlements.push_until(outcome, *offset, *until);
            // Otherwise each would take a round trip, and a record behind them would wait for all.
            self.prefetch.job_done();
        }
        self.wake(index);
    }

    /// Returns true the first time that [`Self::postpone_unseen`] has to nack.
    pub(in crate::group) fn take_nack_warning(&mut self, index: usize) -> bool {
        !self.shards[index].may_postpone && !std::mem::replace(&mut self.has_warned_of_nacks, true)
    }
}
