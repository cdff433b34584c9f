//! How a shard's names meet its log: commits, control batches, and retention.

use felix_wire::{Batch, Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

use super::Shard;
use crate::names::{NameRefusal, NamedSubscriptions};

impl Shard {
    /// The names of the shard's subscriptions.
    pub const fn names(&self) -> &NamedSubscriptions {
        &self.names
    }

    /// Notes that the holder of a name is done with everything below `offset`. The next control batch stores that.
    pub fn commit(
        &mut self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
    ) -> Result<(), NameRefusal> {
        self.names.commit(name, generation, offset, self.tail())
    }

    /// Whether a control batch may be appended now. One may exceed the ring's budget, so publishers cannot keep it out.
    pub const fn has_room_for_control(&self) -> bool {
        self.history.unsafe_bytes() <= self.config.ring_bytes
    }

    /// Appends a control batch that [`Self::names`] has just prepared, and returns it for the log.
    pub fn append_control(&mut self, batch: IncomingBatch, now: Nanos) -> Batch {
        let batch = self.append(batch, now);
        self.names.apply(&batch, self.tail());
        batch
    }

    /// Retention wants to remove what lies below `offset`, so the next control batch carries the names that are stored there. Returns
    /// whether all names are safe further on already.
    pub fn vacate_below(&mut self, offset: Offset) -> bool {
        self.names.vacate_below(offset, self.tail())
    }
}
