//! The backend of a memory stream's shard: a batch is acknowledged as soon as it is in the ring.

use felix_core::{
    ClientAccess, Effect, Publish, PublisherId, RequestTime, Requester, Shard, ShardConfig, sync_at_once,
};
use felix_wire::{IncomingBatch, Nanos};

#[derive(Debug)]
pub(crate) struct MemoryBackend {
    core: Shard,
    pub(super) effects: Vec<Effect>,
}

impl MemoryBackend {
    pub(crate) fn new(config: ShardConfig) -> Self {
        Self {
            core: Shard::new(config),
            effects: Vec::new(),
        }
    }

    pub(super) const fn core(&self) -> &Shard {
        &self.core
    }

    pub(super) const fn client_access(&mut self) -> ClientAccess<'_> {
        ClientAccess::new(&mut self.core, &mut self.effects)
    }

    pub(super) fn publish(&mut self, publisher: PublisherId, batch: IncomingBatch, now: Nanos) -> Publish {
        let published = self.core.publish(publisher, batch, now, &mut self.effects);
        sync_at_once(&mut self.core, &mut self.effects);
        published
    }

    /// See [`Shard::publish_requests`].
    pub(crate) fn publish_requests(
        &mut self,
        requester: &Requester,
        batch: IncomingBatch,
        now: RequestTime,
    ) -> Publish {
        let published = self
            .core
            .publish_requests(requester, batch, now, &mut self.effects);
        sync_at_once(&mut self.core, &mut self.effects);
        published
    }

    pub(super) fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        self.core.forget_producers(gone_before, bytes);
    }
}
