//! The slot as the only listener of its log. It passes each call on to its backend.

use felix_admin::state_allowance;
use felix_dead_letter::has_waiting_letter;
use felix_kafka_protocol::unpack_any;
use felix_log::{End, LogListener, Replayed, Retention};
use felix_replication::LogEvent;
use felix_wire::{Batch, Offset};

use super::ShardSlot;

impl ShardSlot {
    fn on_log_event(&self, event: LogEvent<'_>) {
        self.lock().update(|backend| backend.on_log_event(event));
    }
}

impl LogListener for ShardSlot {
    fn replay(&self, replayed: Replayed<'_>) {
        self.on_log_event(LogEvent::Replayed(replayed));
    }

    fn opened(&self, end: End) {
        self.on_log_event(LogEvent::Opened(end));
        // The producers that recovery has found may exceed the memory budget.
        self.memory.mark_reclaimable();
        self.memory.reclaim();
    }

    fn synced_to(&self, offset: Offset) {
        self.on_log_event(LogEvent::Synced(offset));
    }

    fn hard_state_synced(&self, serial: u64) {
        self.on_log_event(LogEvent::HardStateSynced(serial));
    }

    fn failed(&self) {
        self.on_log_event(LogEvent::Failed);
    }

    fn capacity_changed(&self) {
        self.on_log_event(LogEvent::CapacityChanged);
    }

    fn removed_below(&self, offset: Offset) {
        self.on_log_event(LogEvent::RemovedBelow(offset));
        // They may wait for the limit of the log's size.
        self.signals.publishers.notify_waiters();
    }

    fn may_remove_below(&self, offset: Offset) -> bool {
        self.lock().update(|backend| backend.may_remove_below(offset))
    }

    fn removal_limit(&self) -> Offset {
        if self.is_compacted {
            self.lock().backend().horizon()
        } else {
            Offset(u64::MAX)
        }
    }

    fn first_unfinished(&self) -> Option<Offset> {
        self.lock().backend().first_unfinished()
    }

    fn is_unfinished(&self, batch: &Batch) -> bool {
        !batch.is_control()
            && unpack_any(batch).is_ok_and(|plain| {
                has_waiting_letter(&plain, |name, offset| {
                    self.lock().backend().names().has_committed(name, offset)
                })
            })
    }

    fn deleted_below(&self) -> Offset {
        self.lock().backend().deleted_below()
    }

    fn is_compacted(&self) -> bool {
        self.is_compacted
    }

    fn snapshot_bytes(&self) -> u64 {
        let bytes = self.lock().backend().snapshot_bytes();
        // The space that the volume keeps for this log must not come out of the charges of others.
        self.max_bytes()
            .map_or(bytes, |(limit, size)| bytes.min(limit.spare_bytes(size)))
    }

    fn bytes_beside_records(&self, from: Offset, retention: Retention) -> u64 {
        let mut allowance = state_allowance(retention.bytes);
        let locked = self.lock();
        // Under a limit of the log's size, publishers would otherwise have to wait for records that all groups have finished.
        if self.size_limit().is_none() {
            allowance = allowance.saturating_add(locked.backend().share_group_bytes(from));
        }
        locked.backend().bytes_beside_records(from, allowance)
    }

    fn summary(&self) -> Vec<u8> {
        self.lock().backend().summary()
    }

    fn is_committed(&self, end: End) -> bool {
        self.lock().backend().is_committed(end)
    }

    fn is_replicated(&self) -> bool {
        self.is_replicated
    }
}
