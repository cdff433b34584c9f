//! The backend of a durable stream's shard: a batch is acknowledged when this broker's log has synced it, or has released it
//! under a sync interval.

use std::sync::Arc;

use felix_core::{ClientAccess, Effect, Publish, PublisherId, Shard, ShardConfig};
use felix_log::{BatchKind, Replayed, ReserveError, ShardLog};
use felix_replication::{LogEvent, batch_kind, published_kind, reserve_and_publish};
use felix_wire::{IncomingBatch, Nanos, Offset, Term};

#[derive(Debug)]
pub(crate) struct DurableBackend {
    core: Shard,
    log: Arc<ShardLog>,
    /// The catalogue's term for the shard, or `None` once the shard has moved to another broker.
    serving_term: Option<Term>,
    pub(super) effects: Vec<Effect>,
}

impl DurableBackend {
    pub(crate) fn new(config: ShardConfig, log: Arc<ShardLog>) -> Self {
        Self {
            core: Shard::new(config),
            log,
            serving_term: Some(config.term),
            effects: Vec::new(),
        }
    }

    pub(super) const fn serving_term(&self) -> Option<Term> {
        self.serving_term
    }

    /// Ends the term and frees the ring, because the catalogue has placed the shard elsewhere.
    pub(crate) fn step_down(&mut self) {
        self.serving_term = None;
        self.core.set_ring_bytes(0);
    }

    pub(super) const fn core(&self) -> &Shard {
        &self.core
    }

    pub(super) const fn client_access(&mut self) -> ClientAccess<'_> {
        ClientAccess::new(&mut self.core, &mut self.effects)
    }

    pub(super) fn publish(&mut self, publisher: PublisherId, batch: IncomingBatch, now: Nanos) -> Publish {
        let reserved = self.log.reserve(batch.len(), published_kind(&self.log, &batch));
        let (published, write) =
            reserve_and_publish(&mut self.core, publisher, batch, now, &mut self.effects, reserved);
        if let Some((reservation, batch)) = write
            && let Some(released) = reservation.append(batch)
        {
            self.core.synced_to(released, &mut self.effects);
        }
        published
    }

    pub(super) fn append_control(&mut self, batch: IncomingBatch, now: Nanos) -> Result<(), ReserveError> {
        let reservation = self.log.reserve(batch.len(), batch_kind(batch.control_key()))?;
        reservation.append(self.core.append_control(batch, now));
        Ok(())
    }

    pub(super) fn check_capacity(&self, bytes: usize, kind: BatchKind) -> Result<(), ReserveError> {
        self.log.reserve(bytes, kind).map(drop)
    }

    pub(super) fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        self.core.forget_producers(gone_before, bytes);
    }

    /// Whether the end of the log is being sent to another broker.
    pub(super) fn is_sealed(&self) -> bool {
        self.log.is_sealed()
    }

    pub(super) fn on_log_event(&mut self, event: LogEvent<'_>) {
        let Self { core, effects, .. } = self;
        match event {
            LogEvent::Replayed(Replayed::Summary(summary)) => core.load_summary(summary),
            LogEvent::Replayed(Replayed::Batch(batch)) => core.replay_batch(batch),
            LogEvent::Replayed(Replayed::Hole) => core.replay_hole(),
            LogEvent::Opened(end) => core.resume(end.offset, end.term, end.time),
            LogEvent::Synced(offset) => core.synced_to(offset, effects),
            LogEvent::Failed => core.sync_failed(effects),
            LogEvent::RemovedBelow(offset) => core.remove_below(offset),
            LogEvent::CapacityChanged | LogEvent::HardStateSynced(_) => {}
        }
        // Publishers may wait for the log or the disk, of which the core knows nothing.
        if matches!(
            event,
            LogEvent::Synced(_) | LogEvent::Failed | LogEvent::CapacityChanged
        ) {
            effects.push(Effect::WakePublishers);
        }
    }

    pub(super) fn may_remove_below(&mut self, offset: Offset) -> bool {
        self.core.prepare_removal_below(offset)
    }
}
