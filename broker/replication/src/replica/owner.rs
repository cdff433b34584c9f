//! What a copy hears from its log. The broker's [`LogListener`](felix_log::Owner) passes each call on to the method of the same name.

use bytes::Buf;
use felix_core::Effect;
use felix_log::{End, Replayed};
use felix_wire::Offset;

use super::{Replica, Stage, life::LOST};
use crate::{Output, Role, outline::Outline, status::Fitness};

impl Replica {
    /// Recovery has found a part of the shard's past.
    pub fn recall(&mut self, recalled: Replayed<'_>) {
        match recalled {
            Replayed::Hole => self.has_hole = true,
            Replayed::Summary(_) | Replayed::Batch(_) if !self.local.writes.recalls() => {}
            Replayed::Summary(summary) => {
                let outline = Outline::decode(summary, self.core.config().limits);
                self.has_hole = outline.is_none();
                *self.outline_mut() = outline.unwrap_or_default();
            }
            Replayed::Batch(batch) => {
                let note = self.local.writes.log.hard_state();
                if self.has_hole
                    && batch.is_loss()
                    && self.local.placement.forced.is_some_and(|id| id.0 == note.replica)
                    && let Some(Ok(mut record)) = batch.records().next()
                    && let Ok(number) = record.value.try_get_u64_le()
                {
                    // This copy has founded the group anew here, whatever it lacked.
                    self.outline_mut().leap_to(End {
                        index: number,
                        offset: batch.base_offset(),
                        ..End::default()
                    });
                    self.has_hole = false;
                }
                self.outline_mut()
                    .recall(batch, if note.committed == LOST { 0 } else { note.committed });
            }
        }
    }

    /// Recovery is done.
    pub fn opened(&mut self, end: End, out: &mut Output) {
        self.has_hole |= !self.local.writes.opened(end.offset);
        if self.has_hole {
            self.leave(Role::Opening);
            self.local.writes.drop_waiting();
            self.outline_mut().leap_to(end);
        }
        self.advance(out);
    }

    /// The log is safe up to `offset`.
    pub fn synced_to(&mut self, offset: Offset, out: &mut Output) {
        self.local.writes.synced = offset;
        self.advance(out);
    }

    /// A note is safe.
    pub fn noted(&mut self, serial: u64, out: &mut Output) {
        self.local.writes.noted = self.local.writes.noted.max(serial);
        self.advance(out);
    }

    /// The log takes no more.
    pub fn failed(&mut self, out: &mut Output) {
        self.log_fitness = Fitness::Failed;
        self.advance(out);
    }

    /// The log has made room, or found none.
    pub fn capacity_changed(&mut self, out: &mut Output) {
        if self.log_fitness != Fitness::Failed {
            self.log_fitness = self.local.writes.fitness();
        }
        out.effects.push(Effect::WakePublishers);
        self.advance(out);
    }

    /// What the safe batches say, once they are committed.
    pub fn summary(&self) -> Vec<u8> {
        self.outline().summary(self.local.writes.synced)
    }

    /// Whether a state file may be written that ends there.
    pub fn is_committed(&self, end: End) -> bool {
        self.group().is_some() && !self.local.writes.cuts() && end.index <= self.outline().settled.index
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
