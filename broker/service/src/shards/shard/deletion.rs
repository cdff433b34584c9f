//! The records that users have deleted from one shard. Each deletion is a control batch in the shard's log.

use felix_core::{Deleted, DeletionStep, Shard};
use felix_log::ShardLog;
use felix_wire::{Nanos, Offset};

use super::{
    ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};

impl ShardHandle {
    /// See [`Shard::deleted`].
    pub(crate) fn deleted(&self) -> Deleted {
        self.read_core(Shard::deleted)
    }

    /// Where the shard begins. After a deletion it stays at the end of the deleted records until retention removes another record. So it
    /// does not depend on when a replica removes its segments.
    pub(super) fn first_offset_in(&self, log: &ShardLog) -> Offset {
        let deleted_below = self.deleted().below;
        let first = log.first_offset();
        if deleted_below > Offset::ZERO && log.start_of_control_before(first) <= deleted_below {
            deleted_below
        } else {
            first
        }
    }

    /// Deletes records, and returns once that is synced.
    pub(crate) async fn delete_records(&self, wanted: Deleted, now: Nanos) -> Result<(), ControlStateError> {
        self.until(|| {
            self.check_log()?;
            let locked = self.lock()?;
            match locked.core().prepare_deletion(wanted, now) {
                DeletionStep::Done => return Ok(true),
                DeletionStep::Wait => {}
                DeletionStep::Append(batch) => {
                    was_appended(locked.update(|backend| append_control(backend, batch, now)))?;
                }
            }
            Ok(false)
        })
        .await
    }
}
