//! A log *stalls* when an operation fails because disk space, file descriptors or memory ran out. It keeps the batches that it
//! has accepted, and refuses further ones.
//!
//! A failed sync may drop dirty pages, so a second sync alone would prove nothing. At each tick, the log therefore writes its batches
//! again, to a new shared file.

use std::{io, sync::Arc};

use super::{BatchKind, ShardLog, ShardState, Shared};
use crate::{
    base::machine::{clone_error, is_out_of_space},
    formats::hard_state::HardStateEntry,
};

#[derive(Debug)]
pub(super) struct Stall {
    pub(super) error: io::Error,
    /// Whether the log waits for the next tick. Meanwhile it gets no commit.
    waits: bool,
    /// The newest hard state that could not be written.
    hard_state: Option<HardStateEntry>,
}

impl Shared {
    pub(super) fn waits_for_retry(&self) -> bool {
        self.stall.as_ref().is_some_and(|stall| stall.waits)
    }

    /// Fails with the error of the stall while the log waits for the retry.
    pub(super) fn check_not_waiting(&self) -> io::Result<()> {
        let waiting = self.stall.as_ref().filter(|stall| stall.waits);
        waiting.map_or(Ok(()), |stall| Err(clone_error(&stall.error)))
    }

    /// Whether the disk has no space even for a control batch.
    pub(super) fn is_completely_full(&self) -> bool {
        self.inbox.is_refused(BatchKind::Control)
            || self
                .stall
                .as_ref()
                .is_some_and(|stall| is_out_of_space(&stall.error))
    }
}

impl ShardLog {
    /// Stalls the log. `hard_state` is written again at the retry.
    pub(crate) fn stall(&self, error: &io::Error, hard_state: Option<HardStateEntry>) {
        self.disk.report_retry(error);
        let mut shared = self.shared();
        if !matches!(shared.state, ShardState::Opening | ShardState::Open) {
            return;
        }
        let former = shared.stall.take().and_then(|stall| stall.hard_state);
        shared.stall = Some(Stall {
            error: clone_error(error),
            waits: true,
            hard_state: hard_state
                .into_iter()
                .chain(former)
                .max_by_key(|hard_state| hard_state.serial),
        });
        drop(shared);
        self.notify(|listener| listener.capacity_changed());
    }

    /// Retries the failed work of an open log, if it is stalled.
    pub(super) fn retry(self: &Arc<Self>) {
        let mut shared = self.shared();
        let Some(stall) = &mut shared.stall else { return };
        stall.waits = false;
        let hard_state = stall.hard_state;
        // This queues a log without batches too, whose stall then ends.
        shared.inbox.needs_space = true;
        self.request_commit(shared);
        if hard_state.is_some_and(|hard_state| self.queues.hard_states.push_again(self, hard_state)) {
            self.queues.commits.push(None);
        }
    }

    /// Reports that the hard state with this serial number is synced.
    pub(crate) fn hard_state_synced(self: &Arc<Self>, serial: u64) {
        let mut shared = self.shared();
        shared.early_acks.hard_state_synced(serial);
        let stall = shared.stall.as_mut();
        if stall.is_some_and(|stall| {
            stall
                .hard_state
                .take_if(|hard_state| hard_state.serial <= serial)
                .is_some()
        }) {
            // Request a commit, because the stall ends when one has succeeded.
            shared.inbox.needs_space = true;
            self.request_commit(shared);
        } else {
            drop(shared);
        }
        self.notify(|listener| listener.hard_state_synced(serial));
    }

    /// Ends the stall if nothing is left to retry. Called whenever a commit has succeeded.
    pub(super) fn end_stall(&self) {
        let is_over = |stall: &mut Stall| !stall.waits && stall.hard_state.is_none();
        if self.shared().stall.take_if(is_over).is_some() {
            tracing::info!(shard = %self.key, "the log takes records again");
            self.notify(|listener| listener.capacity_changed());
        }
    }
}
