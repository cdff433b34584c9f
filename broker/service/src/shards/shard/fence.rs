//! The fence of one shard, after which it refuses the batches of publishers that do not know of a growth.

use felix_core::FenceStep;
use felix_wire::{Nanos, Offset};

use super::{
    ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};

impl ShardHandle {
    /// Appends the fence for a stream of `shards`, unless the log has it. Returns the cut once that is synced.
    pub(crate) fn try_fence(&self, shards: u32, now: Nanos) -> Result<Option<Offset>, ControlStateError> {
        self.check_log()?;
        let locked = self.lock()?;
        match locked.core().prepare_fence(shards, now) {
            FenceStep::Done(cut) => return Ok(Some(cut)),
            FenceStep::Wait => {}
            FenceStep::Append(batch) => {
                was_appended(locked.update(|backend| append_control(backend, batch, now)))?;
            }
        }
        Ok(None)
    }

    /// Repeats [`Self::try_fence`] until the fence is synced, and returns the cut.
    pub(crate) async fn fence(&self, shards: u32, now: Nanos) -> Result<Offset, ControlStateError> {
        self.until_some(|| self.try_fence(shards, now)).await
    }
}
