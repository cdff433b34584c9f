//! The queue of pending acks. Every ack or refusal for a publisher passes through it, however early it is decided. It leaves in the
//! order of the batches, once the log is synced up to the offset that it depends on.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use felix_wire::{AckEntry, ErrorCode, Offset, Refusal};

use crate::effect::{Effect, PublisherId};

/// An ack or refusal, and the offset up to which the log has to be synced before it may be sent.
#[derive(Debug)]
struct PendingAck {
    publisher: PublisherId,
    until: Offset,
    entry: AckEntry,
}

/// Pending acks in the order of the batches. Refusals are queued too, so a publisher's n-th response belongs to its n-th batch.
#[derive(Debug, Default)]
pub(crate) struct Acks(VecDeque<PendingAck>);

impl Acks {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Queues a response that may be sent once the log is synced up to `until`.
    pub(crate) fn push(&mut self, publisher: PublisherId, until: Offset, entry: AckEntry) {
        self.0.push_back(PendingAck {
            publisher,
            until,
            entry,
        });
    }

    /// Releases the responses at the front of the queue that need no more than a log synced up to `synced`.
    pub(crate) fn release(&mut self, synced: Offset, effects: &mut Vec<Effect>) {
        while let Some(PendingAck { publisher, entry, .. }) = self.0.pop_front_if(|next| next.until <= synced)
        {
            // An ancestor's record was synced before its id was inherited.
            let own = entry.ok().filter(|ack| ack.ancestor.is_none());
            assert!(
                own.is_none_or(|ack| ack.base_offset.plus(1) <= synced),
                "no record is acknowledged before it is synced"
            );
            effects.push(Effect::Ack { publisher, entry });
        }
    }

    /// The log has failed. Turns every response that waits for an offset beyond `synced` into a refusal.
    pub(crate) fn fail_unsynced(&mut self, synced: Offset) {
        for waiting in self.0.iter_mut().filter(|waiting| waiting.until > synced) {
            waiting.until = synced;
            waiting.entry = Err(Refusal::from(ErrorCode::LogFailed));
        }
    }
}
