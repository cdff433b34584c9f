//! A log stalls when an operation fails for lack of space, open files or memory. It keeps what it has taken and refuses more.
//!
//! A failed sync may drop dirty pages, so a second sync alone would prove nothing. At each tick the keeper therefore writes the log's
//! journal entries to the segments again, and only then does the log write its other batches again.

use std::{io, sync::Arc};

use super::{BatchKind, ShardLog, ShardState, Shared};
use crate::{
    machine::{copy_of, is_out_of_space},
    notes::Numbered,
};

#[derive(Debug)]
pub(super) struct Stall {
    pub(super) error: io::Error,
    /// Until the keeper ends this wait, the log gets no turn, and its files may lack batches that only the journal has.
    waits: bool,
    /// The newest note that could not be written.
    note: Option<Numbered>,
}

impl Shared {
    pub(super) fn waits_for_keeper(&self) -> bool {
        self.stall.as_ref().is_some_and(|stall| stall.waits)
    }

    /// Fails with the lack while the log waits for the keeper.
    pub(super) fn check_not_waiting(&self) -> io::Result<()> {
        let waiting = self.stall.as_ref().filter(|stall| stall.waits);
        waiting.map_or(Ok(()), |stall| Err(copy_of(&stall.error)))
    }

    /// Whether the disk has no room even for a control batch.
    pub(super) fn lacks_all_space(&self) -> bool {
        self.inbox.is_refused(BatchKind::Control)
            || self
                .stall
                .as_ref()
                .is_some_and(|stall| is_out_of_space(&stall.error))
    }
}

impl ShardLog {
    /// Stalls the log, and has `note` written at the next try.
    pub(crate) fn stall(&self, error: &io::Error, note: Option<Numbered>) {
        self.disk.note_lack(error);
        let mut shared = self.shared();
        if !matches!(shared.state, ShardState::Opening | ShardState::Open) {
            return;
        }
        let former = shared.stall.take().and_then(|stall| stall.note);
        shared.stall = Some(Stall {
            error: copy_of(error),
            waits: true,
            note: note.into_iter().chain(former).max_by_key(|note| note.serial),
        });
        drop(shared);
        self.tell(|owner| owner.capacity_changed());
    }

    /// Whether the log is open and waits for [`Self::retry`].
    pub(crate) fn awaits_retry(&self) -> bool {
        let shared = self.shared();
        shared.state == ShardState::Open && shared.waits_for_keeper()
    }

    /// Tries again what has failed. The journal must hold no batch of the log.
    pub(crate) fn retry(self: &Arc<Self>) {
        let mut shared = self.shared();
        let Some(stall) = &mut shared.stall else { return };
        stall.waits = false;
        let note = stall.note;
        shared.inbox.chores.reserve = true;
        shared.inbox.chores.sync_segment = true;
        self.ask_for_turn(shared);
        if note.is_some_and(|note| self.disk.notes.push_again(self, note)) {
            self.queues.journal.push(None);
        }
    }

    /// The note with this serial number is safe.
    pub(crate) fn hard_state_synced(self: &Arc<Self>, serial: u64) {
        let mut shared = self.shared();
        let stall = shared.stall.as_mut();
        if stall.is_some_and(|stall| stall.note.take_if(|note| note.serial <= serial).is_some()) {
            // The end of this turn ends the stall.
            shared.inbox.chores.reserve = true;
            self.ask_for_turn(shared);
        } else {
            drop(shared);
        }
        self.tell(|owner| owner.hard_state_synced(serial));
    }

    /// Follows each turn that has succeeded.
    pub(super) fn end_stall(&self) {
        let is_over = |stall: &mut Stall| !stall.waits && stall.note.is_none();
        if self.shared().stall.take_if(is_over).is_some() {
            tracing::info!(shard = %self.key, "the log takes records again");
            self.tell(|owner| owner.capacity_changed());
        }
    }
}
