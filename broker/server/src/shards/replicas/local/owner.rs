//! What a copy hears from its log.

use felix_log::{End, LogListener, Replayed};
use felix_replication::Replica;
use felix_wire::Offset;

use super::LocalReplica;

impl LogListener for LocalReplica {
    fn replay(&self, recalled: Replayed<'_>) {
        self.drive(|replica, _| replica.replay(recalled));
    }

    fn opened(&self, end: End) {
        self.drive(|replica, out| replica.opened(end, out));
    }

    fn synced_to(&self, offset: Offset) {
        self.drive(|replica, out| replica.synced_to(offset, out));
    }

    fn hard_state_synced(&self, serial: u64) {
        self.drive(|replica, out| replica.hard_state_synced(serial, out));
    }

    fn failed(&self) {
        self.drive(Replica::failed);
    }

    fn capacity_changed(&self) {
        self.drive(Replica::capacity_changed);
    }

    fn summary(&self) -> Vec<u8> {
        self.drive(|replica, _| replica.summary()).unwrap_or_default()
    }

    fn may_remove_below(&self, offset: Offset) -> bool {
        self.drive(|replica, _| replica.may_remove_below(offset)) == Some(true)
    }

    fn removed_below(&self, offset: Offset) {
        self.drive(|replica, _| replica.removed_below(offset));
    }

    fn is_replicated(&self) -> bool {
        true
    }

    fn is_committed(&self, end: End) -> bool {
        self.drive(|replica, _| replica.is_committed(end)) == Some(true)
    }
}
