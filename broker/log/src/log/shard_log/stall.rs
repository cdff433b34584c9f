//! A log *stalls* when an operation fails because disk space, file descriptors or memory ran out. It keeps the batches that it
//! has accepted, and refuses further ones.
//!
//! A failed sync may drop dirty pages, so a second sync alone would prove nothing. At each tick, the volume worker therefore
//! writes the log's journal entries to the segments again. Only then does the log write its other batches again.

use std::{io, sync::Arc};

use super::{BatchKind, ShardLog, ShardState, Shared};
use crate::{
    base::machine::{clone_error, is_out_of_space},
    formats::hard_state::HardStateEntry,
};

#[derive(Debug)]
pub(super) struct Stall {
    pub(super) error: io::Error,
    /// Whether the log waits for the volume worker's retry. Meanwhile it gets no write slot, and its files may lack batches that
    /// only the journal has.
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
        self.disk.report_exhaustion(error);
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

    /// Whether the log is open and waits for [`Self::retry`].
    pub(crate) fn awaits_retry(&self) -> bool {
        let shared = self.shared();
        shared.state == ShardState::Open && shared.waits_for_retry()
    }

    /// Retries the failed work. The journal must hold no batch of the log.
    pub(crate) fn retry(self: &Arc<Self>) {
        let mut shared = self.shared();
        let Some(stall) = &mut shared.stall else { return };
        stall.waits = false;
        let hard_state = stall.hard_state;
        shared.inbox.tasks.reserve = true;
        shared.inbox.tasks.sync_segment = true;
        self.request_write_slot(shared);
        if hard_state.is_some_and(|hard_state| self.queues.hard_states.push_again(self, hard_state)) {
            self.queues.journal.push(None);
        }
    }

    /// Reports that the hard state with this serial number is synced.
    pub(crate) fn hard_state_synced(self: &Arc<Self>, serial: u64) {
        let mut shared = self.shared();
        let stall = shared.stall.as_mut();
        if stall.is_some_and(|stall| {
            stall
                .hard_state
                .take_if(|hard_state| hard_state.serial <= serial)
                .is_some()
        }) {
            // Request a write slot, because the stall ends when the work in one has succeeded.
            shared.inbox.tasks.reserve = true;
            self.request_write_slot(shared);
        } else {
            drop(shared);
        }
        self.notify(|listener| listener.hard_state_synced(serial));
    }

    /// Ends the stall if nothing is left to retry. Called whenever the work in a write slot has succeeded.
    pub(super) fn end_stall(&self) {
        let is_over = |stall: &mut Stall| !stall.waits && stall.hard_state.is_none();
        if self.shared().stall.take_if(is_over).is_some() {
            tracing::info!(shard = %self.key, "the log takes records again");
            self.notify(|listener| listener.capacity_changed());
        }
    }
}
