//! Recovery of a durable shard from its log: a new shard restores a summary (a snapshot of producers and control state), replays
//! the batches behind it, and then resumes.

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use felix_wire::{Batch, Nanos, Offset, Term};

use super::Shard;
use crate::history::History;
use crate::named_subscriptions::NamedSubscriptions;
use crate::producers::Producers;

/// The tags of a summary's sections. Sections with other tags are skipped.
pub(super) const PRODUCERS: u32 = 1;
pub(super) const NAMES: u32 = 2;
pub(super) const FORGOTTEN: u32 = 3;

impl Shard {
    /// A snapshot of the producers and the control state, as of the synced batches.
    pub fn summary(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_section(&mut out, PRODUCERS, |out| {
            self.producers
                .write_summary(self.tail(), self.last_append_time, out)
        });
        if self.names.written_to() > Offset::ZERO {
            write_section(&mut out, NAMES, |out| self.names.summarize(self.tail(), out));
        }
        out
    }

    /// Replaces producers and control state by those of a [`Self::summary`]. Nothing else is kept, because a recovery may start
    /// over.
    pub fn restore_summary(&mut self, mut summary: &[u8]) {
        (self.producers, self.names) = (
            Producers::new(self.config.limits.max_producers),
            NamedSubscriptions::default(),
        );
        while let Some((tag, section)) = read_section(&mut summary) {
            if tag == PRODUCERS {
                self.producers.read_summary(section);
            } else if tag == NAMES {
                self.names = NamedSubscriptions::from_summary(section).unwrap_or_default();
            }
        }
    }

    /// Replays the next batch of the log.
    pub fn replay_batch(&mut self, batch: &Batch) {
        let header = batch.header();
        if header.control {
            self.names.apply(batch, batch.base_offset());
        } else {
            self.producers.restore(
                header.origin,
                header.offsets(),
                batch.base_offset(),
                batch.append_time(),
            );
        }
    }

    /// Batches of the log are missing. Any producer may have stored something there, so all are forgotten. Named subscriptions
    /// stay, because an older committed offset only causes records to be delivered again.
    pub fn replay_hole(&mut self) {
        self.names.write_all_again();
        self.producers = Producers::new(self.config.limits.max_producers);
    }

    /// Ends recovery. The log ends at `offset`, with a batch of this term and time. The ring begins empty.
    pub fn resume(&mut self, offset: Offset, last_term: Term, last_time: Nanos) {
        if last_term > Term(0) {
            self.last_term = last_term;
            // The catalogue may have been restored from an older backup than the log.
            self.config.term = self.config.term.max(Term(last_term.0.saturating_add(1)));
        }
        self.last_append_time = last_time;
        self.names.cut(offset);
        self.history = History::new(offset, self.last_term);
    }
}

pub(super) fn write_section(out: &mut Vec<u8>, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let mut section = Vec::new();
    write(&mut section);
    out.put_u32_le(tag);
    out.put_u32_le(section.len() as u32);
    out.put_slice(&section);
}

pub(super) fn read_section<'a>(bytes: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (tag, length) = (bytes.try_get_u32_le().ok()?, bytes.try_get_u32_le().ok()?);
    Some((tag, bytes.split_off(..length as usize)?))
}
