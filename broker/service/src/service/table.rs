//! The table of a shard: keys and values that are as durable as its records. Kafka's coordinator keeps its state there.

use std::sync::Arc;

use felix_core::{Table, TableChange};

use crate::{
    base::clock::Clock,
    context::BrokerContext,
    service::local_shard::LocalShard,
    shards::shard::{ControlStateError, ShardHandle},
};

/// Reads and changes the table of a shard, during one term of this broker as its leader. Each change is a control batch in the log.
pub struct ShardTable {
    shard: Arc<ShardHandle>,
    clock: Clock,
}

impl ShardTable {
    /// The shard must have a log. Otherwise each use fails.
    pub fn new(context: &BrokerContext, LocalShard(shard): LocalShard) -> Self {
        Self {
            shard,
            clock: context.clock,
        }
    }

    /// Whether this broker no longer leads the shard.
    pub fn has_ended(&self) -> bool {
        self.shard.has_ended()
    }

    /// Reads the table under the shard's lock, with the changes that are not synced yet. Fails while the log is being recovered.
    pub fn read<T>(&self, read: impl FnOnce(&Table) -> T) -> Result<T, ControlStateError> {
        self.shard.with_table(read)
    }

    /// Appends changes that may take `room` more bytes of memory. Returns false if the log has to reserve space first.
    pub fn try_change(&self, changes: &[TableChange], room: u64) -> Result<bool, ControlStateError> {
        self.shard.try_change_table(changes, room, self.clock.now())
    }

    /// Repeats `attempt` whenever the log may have space, until it returns true. Then waits until all changes are synced.
    pub fn sync(
        &self,
        attempt: impl FnMut() -> Result<bool, ControlStateError>,
    ) -> impl Future<Output = Result<(), ControlStateError>> {
        self.shard.sync_table(attempt)
    }

    /// Waits until what was read before is synced, and shows that no other leader had changed the table by then.
    pub async fn confirm(&self) -> Result<(), ControlStateError> {
        self.shard.confirm_table(self.clock.now()).await
    }

    /// How many more bytes of memory the table and the state that was loaded from it may take.
    pub fn room(&self) -> u64 {
        self.shard.control_state_room()
    }

    /// Records a change in the memory of that state.
    pub fn count_loaded(&self, before: u64, after: u64) {
        self.shard.count_members(before, after);
    }
}
