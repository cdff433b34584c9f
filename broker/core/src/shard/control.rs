//! The shard's methods for control state (see [`crate::control`]): offset commits, control batches, and retention.

use felix_wire::{Batch, Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

use super::Shard;
use crate::named_subscriptions::{NameRefusal, NamedSubscriptions};

impl Shard {
    /// The shard's named subscriptions.
    pub const fn names(&self) -> &NamedSubscriptions {
        &self.names
    }

    /// Records that the holder of a name has processed everything below `offset`. The next control batch stores that.
    pub fn commit_offset(
        &mut self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
    ) -> Result<(), NameRefusal> {
        self.names.commit(name, generation, offset, self.tail())
    }

    /// Whether a control batch may be appended now. One may exceed the ring's budget, so publishers cannot keep it out.
    pub const fn can_append_control(&self) -> bool {
        self.history.unsynced_bytes() <= self.config.ring_bytes
    }

    /// Appends and applies a control batch that was prepared from the current state, and returns it for the log.
    pub fn append_control(&mut self, batch: IncomingBatch, now: Nanos) -> Batch {
        let batch = self.append(batch, now);
        self.names.apply(&batch, self.tail());
        batch
    }

    /// Retention wants to remove the log below `offset`, so the next control batch repeats the control state that is stored there.
    /// Returns whether all control state is already synced at later offsets.
    pub fn prepare_removal_below(&mut self, offset: Offset) -> bool {
        self.names.prepare_removal_below(offset, self.tail())
    }
}
