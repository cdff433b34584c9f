//! The table of one shard. Each change is a control batch in the shard's log.

use felix_core::{Table, TableChange, TableFull};
use felix_wire::Nanos;

use super::{
    ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};
use crate::shards::memory_account::StateBytes;

impl ShardHandle {
    /// Reads the table, with the changes that are not synced yet. Fails while the log is being recovered.
    pub(crate) fn with_table<T>(&self, read: impl FnOnce(&Table) -> T) -> Result<T, ControlStateError> {
        self.check_log()?;
        Ok(read(self.lock()?.core().table()))
    }

    /// How many more bytes of memory the table and the groups in it may take.
    pub(crate) fn control_state_room(&self) -> u64 {
        self.slot.memory.control_state_room()
    }

    /// Records a change in the memory of the members of the groups in the table. It counts as control state of the shard.
    pub(crate) fn count_members(&self, before: u64, after: u64) {
        self.slot
            .memory
            .change_state(StateBytes::of_control(before), StateBytes::of_control(after));
    }

    /// Appends changes that may take `room` more bytes of memory. Returns false if the log has to reserve space first.
    pub(crate) fn try_change_table(
        &self,
        changes: &[TableChange],
        room: u64,
        now: Nanos,
    ) -> Result<bool, ControlStateError> {
        self.check_log()?;
        let locked = self.lock()?;
        let prepared = locked.core().table().prepare(changes, room, now);
        let batch = prepared.map_err(|TableFull| ControlStateError::NoMemory)?;
        was_appended(locked.update(|backend| append_control(backend, batch, now)))
    }

    /// Repeats `attempt` whenever the log may have space, until it returns true. Then waits until all changes are synced.
    pub(crate) async fn sync_table(
        &self,
        attempt: impl FnMut() -> Result<bool, ControlStateError>,
    ) -> Result<(), ControlStateError> {
        self.until(attempt).await?;
        self.control_synced().await
    }

    /// Waits until what was read before is synced, and shows that no other leader had changed the table by then.
    pub(crate) async fn confirm_table(&self, now: Nanos) -> Result<(), ControlStateError> {
        self.unsealed().await?;
        // A replica that was replaced may not know it yet, but cannot commit a batch.
        self.sync_table(|| Ok(!self.slot.is_replicated || self.try_change_table(&[], 0, now)?))
            .await
    }
}
