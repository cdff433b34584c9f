//! Records with an id: a shard stores each id once within its window, and answers a duplicate with the first offset.
//!
//! A duplicate takes its producer's next sequence, so the batches behind it keep their order. The log does not show that, so the
//! producer tells each new leader which sequences were answered.

use alloc::vec::Vec;

use felix_wire::{Ack, ErrorCode, IdHash, IdWindow, IncomingBatch, Nanos, Offset, Origin, Sequence};

use super::{Publish, Shard};
use crate::effect::{Effect, PublisherId};
use crate::known_ids::{FirstRecord, IdCursor};
use crate::producers::Verdict;

impl Shard {
    /// Sets how many ids the shard remembers. With 0 it refuses records with an id. It forgets ids with the next batch.
    pub const fn set_id_window(&mut self, window: IdWindow) {
        self.config.limits.id_window = window;
    }

    /// A producer with an open publisher has got the answers to all its batches below `origin`. It goes on there at the earliest.
    pub fn skip_answered(&mut self, origin: Origin) {
        // Opening a publisher alone fences no older epoch.
        if origin.sequence > Sequence(0) {
            self.producers.skip_to(origin);
        }
    }

    /// Bytes of memory that the ids take. They are a part of [`Self::held_bytes`], and are never reclaimed.
    pub fn id_bytes(&self) -> u64 {
        self.ids.bytes()
    }

    /// When the record of the oldest remembered id was appended.
    pub fn oldest_id(&self) -> Option<Nanos> {
        self.ids.oldest()
    }

    /// Where an added shard needs the next page of its parent's ids; `None` once it has all. Until then it must get no record with an id.
    pub fn next_id_page(&self) -> Option<IdCursor> {
        self.ids.next_page()
    }

    /// A page of the ids from before `cut`, which a child appends with the key [`ID_PAGE_KEY`](crate::ID_PAGE_KEY). This shard must have
    /// synced its fence, and must have all ids that it inherits itself.
    pub fn id_page(&self, from: IdCursor, cut: Offset, max_ids: usize) -> Vec<u8> {
        self.ids
            .page(self.config.shard, from, cut.min(self.tail()), max_ids)
    }

    /// The verdict on a batch with an id, after that on its sequence.
    pub(super) fn check_id(&mut self, id: IdHash, verdict: Verdict) -> Verdict {
        let window = self.config.limits.id_window;
        let code = match verdict {
            Verdict::Next => None,
            Verdict::Refuse(refusal) => Some(refusal.code),
            Verdict::Duplicate(_) | Verdict::KnownId(_) => return verdict,
        };
        // The batches behind a refused one get the same reason, which says more than a sequence gap.
        if window.ids() == 0 && matches!(code, None | Some(ErrorCode::SequenceGap)) {
            return Verdict::Refuse(ErrorCode::IdsNotAllowed.into());
        }
        self.ids.trim(window, self.tail());
        match (code, self.ids.find(id)) {
            // A sequence that is used and has no offset is that of a duplicate which is sent again.
            (None | Some(ErrorCode::DuplicateForgotten), Some(first)) => Verdict::KnownId(first),
            (None, None) if !self.ids_may_grow && self.ids.len() < window.ids() => {
                Verdict::Refuse(ErrorCode::TooManyIds.into())
            }
            (_, _) => verdict,
        }
    }

    /// Follows each batch of a producer, which was appended at `offset`.
    #[inline]
    pub(super) fn record_id(&mut self, id: Option<IdHash>, offset: Offset) {
        self.ids.trim(self.config.limits.id_window, self.tail());
        if let Some(id) = id {
            self.ids.push(id, offset, self.last_append_time);
        }
    }

    /// Answers a batch whose id is stored at `first`. Until that record is synced it may still be lost, so the batch waits.
    pub(super) fn acknowledge_duplicate(
        &mut self,
        publisher: PublisherId,
        batch: IncomingBatch,
        first: FirstRecord,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        if first.synced_at() > self.tail() {
            return self.make_wait(batch);
        }
        let origin = batch.header().origin;
        let sequence = origin.sequence.plus(1);
        self.producers.skip_to(Origin { sequence, ..origin });
        self.respond_with_first(publisher, first, effects);
        Publish::Known
    }

    pub(super) fn respond_with_first(
        &mut self,
        publisher: PublisherId,
        first: FirstRecord,
        effects: &mut Vec<Effect>,
    ) {
        let ack = Ack {
            base_offset: first.offset,
            reached: self.config.reached,
            duplicate: true,
            ancestor: first.ancestor,
        };
        self.respond(publisher, first.synced_at().max(self.tail()), Ok(ack), effects);
    }
}
