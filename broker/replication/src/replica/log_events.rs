//! What a copy hears from its log. The broker's [`LogListener`](felix_log::Owner) passes each call on to the method of the same name.

use bytes::Buf;
use felix_core::Effect;
use felix_log::{End, Replayed};
use felix_wire::Offset;

use super::{Replica, Stage, lifecycle::LOST};
use crate::{Output, Role, log_state::LogState, status::Health};

impl Replica {
    /// Recovery has found a part of the shard's past.
    pub fn replay(&mut self, replayed: Replayed<'_>) {
        match replayed {
            Replayed::Hole => self.has_hole = true,
            Replayed::Summary(_) | Replayed::Batch(_) if !self.local.writes.is_replaying() => {}
            Replayed::Summary(summary) => {
                let log_state = LogState::decode(summary, self.core.config().limits);
                self.has_hole = log_state.is_none();
                *self.log_state_mut() = log_state.unwrap_or_default();
            }
            Replayed::Batch(batch) => {
                let hard_state = self.local.writes.log.hard_state();
                if self.has_hole
                    && batch.is_loss()
                    && self
                        .local
                        .placement
                        .forced
                        .is_some_and(|id| id.0 == hard_state.replica)
                    && let Some(Ok(mut record)) = batch.records().next()
                    && let Ok(index) = record.value.try_get_u64_le()
                {
                    // This copy has founded the group anew here, whatever it lacked.
                    self.log_state_mut().jump_to(End {
                        index,
                        offset: batch.base_offset(),
                        ..End::default()
                    });
                    self.has_hole = false;
                }
                self.log_state_mut().replay(
                    batch,
                    if hard_state.committed == LOST {
                        0
                    } else {
                        hard_state.committed
                    },
                );
            }
        }
    }

    /// Recovery is done.
    pub fn opened(&mut self, end: End, out: &mut Output) {
        self.has_hole |= !self.local.writes.opened(end.offset);
        if self.has_hole {
            self.leave(Role::Opening);
            self.local.writes.drop_waiting();
            self.log_state_mut().jump_to(end);
        }
        self.advance(out);
    }

    /// The log is safe up to `offset`.
    pub fn synced_to(&mut self, offset: Offset, out: &mut Output) {
        self.local.writes.synced = offset;
        self.advance(out);
    }

    /// A note is safe.
    pub fn hard_state_synced(&mut self, serial: u64, out: &mut Output) {
        self.local.writes.synced_serial = self.local.writes.synced_serial.max(serial);
        self.advance(out);
    }

    /// The log takes no more.
    pub fn failed(&mut self, out: &mut Output) {
        self.log_health = Health::Failed;
        self.advance(out);
    }

    /// The log has made room, or found none.
    pub fn capacity_changed(&mut self, out: &mut Output) {
        if self.log_health != Health::Failed {
            self.log_health = self.local.writes.health();
        }
        out.effects.push(Effect::WakePublishers);
        self.advance(out);
    }

    /// What the safe batches say, once they are committed.
    pub fn summary(&self) -> Vec<u8> {
        self.log_state().summary(self.local.writes.synced)
    }

    /// Whether a state file may be written that ends there.
    pub fn is_committed(&self, end: End) -> bool {
        self.group().is_some()
            && !self.local.writes.is_truncating()
            && end.index <= self.log_state().applied.index
    }

    /// Whether retention may remove what is below `offset`. The log itself waits until its state file has names and members.
    pub fn may_remove_below(&mut self, offset: Offset) -> bool {
        match &mut self.stage {
            Stage::Member(group) => !group.retains(offset),
            Stage::Outside(..) => true,
        }
    }

    /// Retention has removed what is below `offset`.
    pub fn removed_below(&mut self, offset: Offset) {
        self.core.remove_below(offset);
    }
}
