//! Sealing pauses appends while the tail of a log is copied to another volume. The log stays open, so that it can continue at
//! once if the move is cancelled.

use std::{io, sync::Arc};

use felix_wire::Offset;

use super::{ShardLog, ShardState};
use crate::{base::lock, files::state_file::StateFile};

impl ShardLog {
    /// Accepts no more batches: reservations fail with `Pending`. Batches that were already accepted are synced as usual.
    pub fn seal(&self) {
        self.shared().is_sealed = true;
    }

    /// Accepts batches again.
    pub fn unseal(&self) {
        self.shared().is_sealed = false;
        self.notify(|listener| listener.capacity_changed());
    }

    /// Whether the log is between [`Self::seal`] and [`Self::unseal`].
    pub fn is_sealed(&self) -> bool {
        self.shared().is_sealed
    }

    /// Fails unless the log is open, and has neither failed nor is waiting for a retry after a stall.
    pub(crate) fn check_open(&self) -> io::Result<()> {
        let shared = self.shared();
        match (shared.state, &shared.failure) {
            (ShardState::Open, _) => shared.check_not_waiting(),
            (_, Some(failure)) => Err(io::Error::other(format!(
                "the log has failed ({failure}); restart its broker"
            ))),
            (_, None) => Err(io::Error::other("the log is not open")),
        }
    }

    /// Syncs all accepted batches of a sealed log. Returns the log's first offset, and a state file for its end.
    /// Blocks.
    pub(crate) fn final_state(self: &Arc<Self>) -> io::Result<(Offset, StateFile)> {
        let listener = self
            .listener
            .upgrade()
            .ok_or_else(|| io::Error::other("the shard has ended"))?;
        self.check_open()?;
        self.commit_accepted()?;
        let _confirming = lock(&self.confirming);
        let summary = listener.summary();
        Ok(self.segments(|segments| (segments.first_offset(), segments.state(summary))))
    }
}
