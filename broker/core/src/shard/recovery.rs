//! Recovery of a durable shard from its log: a new shard loads a summary of the producers and the control state, replays the batches
//! after it, and then resumes.

use alloc::vec::Vec;

use felix_wire::{Batch, Nanos, Offset, Term};

use super::Shard;
use crate::control::ControlStates;
use crate::history::History;
use crate::known_ids::KnownIds;
use crate::producers::Producers;
use crate::summary::{IDS, INHERITED_IDS, PRODUCERS, read_section, write_section};

impl Shard {
    /// A summary of the producers, the ids and the control state, as of the synced batches.
    pub fn summary(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_section(&mut out, PRODUCERS, |out| {
            self.producers
                .write_summary(self.tail(), self.last_append_time, out)
        });
        self.ids.write_summary(self.tail(), &mut out);
        if self.control.written_to() > Offset::ZERO || !self.groups().is_empty() || !self.table().is_empty() {
            self.control.write_summary(self.tail(), &mut out);
        }
        out
    }

    /// Replaces producers, ids and control state by those of a [`Self::summary`]. Nothing else is kept, because a recovery may start
    /// over.
    pub fn load_summary(&mut self, mut summary: &[u8]) {
        self.producers = Producers::new(self.config.limits.max_producers);
        self.ids = KnownIds::default();
        self.control = ControlStates::default();
        while let Some((tag, section)) = read_section(&mut summary) {
            match tag {
                PRODUCERS => self.producers.read_summary(section),
                IDS | INHERITED_IDS => self.ids.read_summary(tag, section),
                _ => self.control.read_summary(tag, section),
            }
        }
    }

    /// Replays the next batch of the log.
    pub fn replay_batch(&mut self, batch: &Batch) {
        let header = batch.header();
        if batch.is_loss() {
            // Committed offsets must not move past it as past other control batches, or their subscriptions would get no gap.
            self.replay_hole();
        } else if header.control {
            self.control.replay(batch);
            self.ids.apply_control(batch, batch.base_offset());
        } else {
            let offset = batch.base_offset();
            let time = batch.append_time();
            self.producers
                .replay(header.origin, header.offsets(), offset, time);
            self.ids.replay(batch.id(), batch.id_window(), offset, time);
            if batch.is_transactional() {
                self.control
                    .transactions
                    .replay_records(header.origin, batch.checksum(), offset, time);
            }
        }
    }

    /// Batches of the log are missing. Any producer may have stored something there, so all are forgotten. Named subscriptions
    /// stay, because an older committed offset only causes records to be delivered again. Ids stay too: those of the
    /// missing records are unknown, so these can be stored again.
    pub fn replay_hole(&mut self) {
        self.control.mark_all_due();
        self.producers = Producers::new(self.config.limits.max_producers);
    }

    /// Ends recovery. The log ends at `offset`, with a batch of this term and time. The ring begins empty.
    pub fn resume(&mut self, offset: Offset, last_term: Term, last_time: Nanos) {
        if last_term > Term(0) {
            self.last_term = last_term;
            // The catalogue may come from an older volume snapshot than the log.
            self.config.term = self.config.term.max(Term(last_term.0.saturating_add(1)));
        }
        self.last_append_time = last_time;
        if offset > Offset::ZERO {
            self.producers.finish_recovery(last_time);
        }
        self.ids.truncate(offset);
        self.control.truncate(offset);
        self.recent_keys = None;
        self.history = History::new(offset);
    }
}
