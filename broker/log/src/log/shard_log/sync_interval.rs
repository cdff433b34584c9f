//! The periodic sync: when a log [releases](super::early_acks) batches before their sync, and how long it defers their commit.
//!
//! A batch that may not be released is committed at once, and acknowledged after its sync as in any other log. So a slow or failed disk
//! holds up publishers in the usual way.

use std::{
    io,
    sync::{Arc, MutexGuard},
    time::Duration,
};

use felix_wire::{Batch, Nanos, Offset};

use super::{ShardLog, ShardState, Shared, early_acks::Mark};
use crate::formats::{hard_state::HardState, offset_epoch::is_offset_jump};

/// A volume releases nothing while it has more than this many of its largest commits to sync: one in flight, and the next.
const MAX_UNSYNCED_COMMITS: u64 = 2;
/// A volume defers no commit once it has this part of its largest commit to sync.
const DEFERRED_PART: u64 = 4;

impl Shared {
    /// The offset after the last batch that is synced or released.
    pub(super) fn readable_to(&self) -> Offset {
        self.early_acks
            .last()
            .map_or_else(|| self.segments.end().offset, Batch::next_offset)
    }

    /// The hard state of a log without replicas.
    pub(super) fn own_hard_state(&self) -> HardState {
        HardState {
            synced_to: self.segments.end().offset,
            vote: match self.early_acks.mark {
                Mark::Cleared => 0,
                Mark::Saving(_) | Mark::Synced => HardState::ACKS_EARLY,
            },
            ..HardState::default()
        }
    }
}

impl ShardLog {
    /// For how long an acknowledged batch may stay unsynced. With `None`, each batch is synced before its ack.
    pub fn sync_interval(&self) -> Option<Duration> {
        self.shared().early_acks.interval
    }

    /// Changes the [`Self::sync_interval`] of a log without replicas. Set it before the log is opened, because recovery needs it if
    /// the hard states are damaged. The log syncs at each tick, so an interval should not be shorter than that.
    pub fn set_sync_interval(&self, interval: Option<Duration>) {
        self.shared().early_acks.interval = interval;
    }

    /// The log has accepted a publisher's batch. Returns the end of the batches that this releases.
    pub(super) fn release_accepted(self: &Arc<Self>, shared: &mut Shared) -> Option<Offset> {
        shared.early_acks.interval?;
        let now = self.disk.machine.monotonic_time();
        shared.early_acks.last_record_at = now;
        // Release 0.7.0 would ignore the mark.
        if shared.early_acks.mark == Mark::Cleared && !self.disk.is_held() {
            let marked = HardState {
                vote: HardState::ACKS_EARLY,
                ..shared.own_hard_state()
            };
            shared.early_acks.mark = Mark::Saving(self.save_hard_state(marked));
        }
        self.release(shared, now)
    }

    /// Releases the waiting batches as far as that is safe, and returns their end. A control batch is never released, because
    /// retention and clients rely on the state in it.
    pub(super) fn release(&self, shared: &mut Shared, now: Duration) -> Option<Offset> {
        let may_release = shared.early_acks.mark == Mark::Synced
            && !shared.early_acks.is_paused
            && shared.state == ShardState::Open
            && shared.early_acks.is_within_interval(1, now)
            && self.unsynced_in_volume() <= MAX_UNSYNCED_COMMITS * self.disk.sizes.largest_commit
            // The jump after a crash has to pass all offsets that were released.
            && !is_offset_jump(shared.segments.end().offset, shared.accepted_to);
        if !may_release {
            return None;
        }
        let waiting = shared.inbox.starting_at(shared.readable_to());
        let mut end = None;
        for batch in waiting.take_while(|batch| !batch.is_control()) {
            shared.early_acks.release(batch.clone(), now);
            end = Some(batch.next_offset());
        }
        end
    }

    /// Like [`Self::request_commit`]. But if nobody waits for the batches, they may wait for the volume's next commit, which comes at
    /// the next tick at the latest.
    pub(super) fn request_or_defer_commit(self: &Arc<Self>, mut shared: MutexGuard<'_, Shared>) {
        let may_defer = shared.early_acks.last().map(Batch::next_offset) == Some(shared.accepted_to)
            && shared.commit_requested_at.is_none()
            && !shared.inbox.needs_space
            // The other half of the interval is for the sync.
            && shared.early_acks.is_within_interval(2, self.disk.machine.monotonic_time())
            && self.unsynced_in_volume() < self.disk.sizes.largest_commit / DEFERRED_PART;
        if !may_defer {
            self.request_commit(shared);
        } else if !shared.early_acks.is_deferred {
            shared.early_acks.is_deferred = true;
            self.queues.deferred.push(Arc::clone(self));
        }
    }

    /// Requests the commit that was deferred.
    pub(super) fn end_deferral(self: &Arc<Self>) {
        let mut shared = self.shared();
        shared.early_acks.is_deferred = false;
        self.request_commit(shared);
    }

    fn unsynced_in_volume(&self) -> u64 {
        self.disk.capacity.figures().promised
    }

    /// Runs `work` while all released batches are synced, so that the shard's state is that of the synced log. It fails if they cannot be
    /// synced. Blocks.
    pub(super) fn while_released_are_synced(self: &Arc<Self>, work: impl FnOnce()) -> io::Result<()> {
        self.shared().early_acks.is_paused = true;
        let done = self
            .commit_while(|shared| !shared.early_acks.is_empty())
            .map(|()| work());
        self.shared().early_acks.is_paused = false;
        done
    }

    /// Clears the mark of a log that is being closed, if all that it has released is synced. Returns whether the volume has to save
    /// its hard states.
    pub(super) fn clear_mark(&self) -> bool {
        let mut shared = self.shared();
        let is_marked = shared.early_acks.mark != Mark::Cleared || self.hard_state().acks_early();
        let clears = is_marked && shared.is_writable && shared.early_acks.is_empty();
        if clears {
            shared.early_acks.mark = Mark::Cleared;
            let hard_states = &self.disk.hard_states;
            hard_states.merge([hard_states.new_entry(self.key, shared.own_hard_state())]);
        }
        clears
    }

    /// The released batches from the one that holds `from` on, for as long as `takes` holds. `None` unless that batch is released and
    /// not yet synced.
    pub(crate) fn read_released(
        &self,
        from: Offset,
        mut takes: impl FnMut(&Batch) -> bool,
    ) -> Option<Vec<Batch>> {
        let shared = self.shared();
        let mut batches = shared.early_acks.starting_at(from).peekable();
        batches.peek()?;
        Some(batches.take_while(|batch| takes(batch)).cloned().collect())
    }

    /// The offset after the last batch that can be read, and the append time of that batch.
    pub(crate) fn readable_end(&self) -> (Offset, Nanos) {
        let shared = self.shared();
        let synced = shared.segments.end();
        let time = shared.early_acks.last().map_or(synced.time, Batch::append_time);
        (shared.readable_to(), time)
    }
}
