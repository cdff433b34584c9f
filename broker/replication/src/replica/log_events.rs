//! How a replica takes the events of its log, and answers the log's queries.

use bytes::Buf;
use felix_core::{Effect, NamedSubscriptions};
use felix_log::{End, Replayed};
use felix_wire::Offset;

use super::{Replica, Stage, lifecycle::LOST};
use crate::{Output, Role, log_state::LogState, status::Health};

/// A call of [`felix_log::LogListener`] that needs no result. That trait says what each means.
#[derive(Clone, Copy, Debug)]
pub enum LogEvent<'a> {
    /// Recovery has found a part of the shard's past.
    Replayed(Replayed<'a>),
    /// Recovery is done.
    Opened(End),
    /// The log is synced up to this offset.
    Synced(Offset),
    /// The hard state with this serial number is synced.
    HardStateSynced(u64),
    /// The log takes no more batches.
    Failed,
    /// The log has reserved more space, or found none.
    CapacityChanged,
    /// Retention has removed the batches below this offset.
    RemovedBelow(Offset),
}

impl Replica {
    pub(crate) fn on_log_event(&mut self, event: LogEvent<'_>, out: &mut Output) {
        let writes = &mut self.local.writes;
        match event {
            LogEvent::Replayed(replayed) => return self.replay(replayed),
            LogEvent::RemovedBelow(offset) => return self.core.remove_below(offset),
            LogEvent::Opened(end) => self.opened(end),
            LogEvent::Synced(offset) => writes.synced = offset,
            LogEvent::HardStateSynced(serial) => writes.synced_serial = writes.synced_serial.max(serial),
            LogEvent::Failed => self.log_health = Health::Failed,
            LogEvent::CapacityChanged => {
                if self.log_health != Health::Failed {
                    self.log_health = writes.health();
                }
                out.effects.push(Effect::WakePublishers);
            }
        }
        self.advance(out);
    }

    /// Recovery has found a part of the shard's past.
    pub fn replay(&mut self, replayed: Replayed<'_>) {
        match replayed {
            Replayed::Hole => {
                self.has_hole = true;
                // The group may later be bootstrapped by force from this state.
                if self.local.writes.is_replaying() {
                    self.log_state_mut().state.apply_hole();
                }
            }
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
                    && let Some(mut record) = batch.control_records().next()
                    && let Ok(index) = record.value.try_get_u64_le()
                {
                    // This replica has bootstrapped the group by force here, so an earlier hole does not matter.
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

    fn opened(&mut self, end: End) {
        // New batches are stamped from the log state, so a summary that does not fit its log counts as damage.
        self.has_hole |= self.local.writes.is_replaying() && self.log_state().end().offset != end.offset;
        self.has_hole |= !self.local.writes.opened(end.offset);
        if self.has_hole {
            self.leave(Role::Opening);
            self.local.writes.drop_waiting();
            self.log_state_mut().jump_to(end);
        }
    }

    /// The summary for a state file: the state after all synced batches, as it will be once they are committed.
    pub fn summary(&self) -> Vec<u8> {
        self.log_state().summary(self.local.writes.synced)
    }

    /// Whether a state file may be written that covers the log up to `end`.
    pub fn is_committed(&self, end: End) -> bool {
        self.group().is_some()
            && !self.local.writes.is_truncating()
            && end.index <= self.log_state().applied.index
    }

    /// See [`Shard::bytes_beside_records`](felix_core::Shard::bytes_beside_records). Followers know them too.
    pub fn bytes_beside_records(&self, from: Offset, allowance: u64) -> u64 {
        self.log_state().state.bytes_beside_records(from, allowance)
    }

    /// The named subscriptions as they are committed. Followers know them too.
    pub fn names(&self) -> &NamedSubscriptions {
        self.log_state().state.names()
    }

    /// See [`Shard::first_unfinished`](felix_core::Shard::first_unfinished). Followers know it too.
    pub fn first_unfinished(&self) -> Option<Offset> {
        self.log_state().state.first_unfinished()
    }

    /// See [`Shard::share_group_bytes`](felix_core::Shard::share_group_bytes). Followers know them too.
    pub fn share_group_bytes(&self, from: Offset) -> u64 {
        self.log_state().state.share_group_bytes(from)
    }

    /// The offset below which users have deleted all records, by the batches that are committed.
    pub fn deleted_below(&self) -> Offset {
        self.log_state().state.deleted_below()
    }

    /// The horizon of the last snapshot that is committed and that this replica has synced.
    pub fn horizon(&self) -> Offset {
        self.log_state().state.horizon(self.local.writes.synced)
    }

    /// The bytes of that snapshot.
    pub fn snapshot_bytes(&self) -> u64 {
        self.log_state().state.snapshot_bytes(self.local.writes.synced)
    }

    /// Whether retention may remove the batches below `offset`. The log itself waits until its state file has the named subscriptions
    /// and the members.
    pub(crate) fn may_remove_below(&mut self, offset: Offset) -> bool {
        match &mut self.stage {
            Stage::Member(group) => !group.retains(offset),
            Stage::Outside(..) => true,
        }
    }
}
