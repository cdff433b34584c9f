//! The snapshot of a compacted shard: how readers find it, and how a round appends it.

use std::sync::Arc;

use felix_core::Snapshot;
use felix_wire::{IncomingBatch, Nanos, Offset};

use super::{
    Ended, ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};

impl ShardHandle {
    pub(crate) fn is_compacted(&self) -> bool {
        self.slot.is_compacted
    }

    /// See [`felix_core::Shard::snapshot`].
    pub(crate) fn snapshot(&self) -> Result<Option<Arc<Snapshot>>, Ended> {
        Ok(self.lock()?.core().snapshot().cloned())
    }

    /// The same, once all control batches are synced. An earlier round may have been given up after its last batch.
    pub(crate) async fn last_snapshot(&self) -> Result<Arc<Snapshot>, ControlStateError> {
        self.control_synced().await?;
        Ok(self.snapshot()?.unwrap_or_default())
    }

    /// Appends a batch of a snapshot, and returns its offset. It waits for the sync of the one before, so that a snapshot lists only
    /// parts that are stored, and publishers wait for one part at most.
    pub(crate) async fn append_to_snapshot(
        &self,
        batch: &IncomingBatch,
        now: Nanos,
    ) -> Result<Offset, ControlStateError> {
        self.control_synced().await?;
        let mut at = Offset::ZERO;
        let append = || {
            self.check_log()?;
            let batch = batch.clone();
            was_appended(self.lock()?.update(|backend| {
                at = backend.core().end();
                append_control(backend, batch, now)
            }))
        };
        self.until(append).await?;
        Ok(at)
    }
}
