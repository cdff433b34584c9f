//! How a log keeps track of damage. It saves its end, so that a lost tail is noticed. A replica also knows which records await
//! repair, and which no replica has.

use std::{
    io,
    sync::{Arc, MutexGuard},
};

use felix_wire::Offset;

use super::{ShardLog, early_acks::Mark};
use crate::{base::lock, log::segments::Segments};

impl ShardLog {
    /// Whether there are other replicas from which the log can be repaired.
    pub fn is_replicated(&self) -> bool {
        self.listener
            .upgrade()
            .is_some_and(|listener| listener.is_replicated())
    }

    /// Saves the end of an open log in its hard state, so that a later loss of its last batches is not mistaken for a torn write.
    /// This does nothing for a replica, which saves its own hard states.
    pub(super) fn save_end(self: &Arc<Self>) {
        if self
            .listener
            .upgrade()
            .is_none_or(|listener| listener.is_replicated())
        {
            return;
        }
        // The lock keeps the hard states in the order in which their mark has changed.
        let shared = self.shared();
        let hard_state = shared.own_hard_state();
        // Nothing else repeats a mark that could not be written.
        if self.hard_state() != hard_state || matches!(shared.early_acks.mark, Mark::Saving(_)) {
            self.save_hard_state(hard_state);
        }
    }

    /// The first offset from `from` on that was found damaged, and that another replica may have.
    pub fn awaits_repair_from(&self, from: Offset) -> Option<Offset> {
        self.segments(|segments| segments.awaits_repair_from(from))
    }

    /// If no replica has the record at `offset`, the end of the records that are lost with it. This is not kept over a restart.
    pub fn lost_until(&self, offset: Offset) -> Option<Offset> {
        self.segments(|segments| segments.lost_until(offset))
    }

    /// Prevents the removal of segments of an open log until the guard is dropped. Commits continue.
    pub(crate) fn hold_files(&self) -> io::Result<MutexGuard<'_, ()>> {
        let held = lock(&self.maintenance);
        self.check_open().map(|()| held)
    }

    pub(crate) fn change_damage(&self, change: impl FnOnce(&mut Segments)) {
        let mut shared = self.shared();
        change(&mut shared.segments);
        shared.segments.layout = self.disk.trails.new_layout();
        shared.unsaved_for.get_or_insert(0);
    }
}
