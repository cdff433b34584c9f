//! The shard's methods for its fence (see [`crate::fence`]).

use alloc::vec::Vec;

use felix_wire::{ErrorCode, IncomingBatch, Nanos, Refusal};

use super::{Shard, UnreadBatch};
use crate::effect::{Effect, PublisherId};
use crate::fence::FenceStep;
use crate::producers::Verdict;

impl Shard {
    /// The next step towards a fence for a stream that has grown to `shards`. The shard must have a log.
    pub fn prepare_fence(&self, shards: u32, now: Nanos) -> FenceStep {
        self.control.fences.prepare(shards, self.tail(), now)
    }

    /// Whether a batch that was placed among this number of shards has to go to [`Self::refuse_fenced`] instead of [`Self::publish`].
    /// 0 stands for a publisher that no growth concerns.
    pub const fn is_fenced(&self, shards: u32) -> bool {
        shards > 0 && shards < self.control.fences.last.shards
    }

    /// Refuses a batch with `ShardsGrown`, or acknowledges it if it was stored before the fence.
    ///
    /// The publisher then sends the records to other shards. So the refusal waits until the fence is synced: before that, another
    /// leader could still store the batch.
    pub fn refuse_fenced(
        &mut self,
        publisher: PublisherId,
        batch: &IncomingBatch,
        effects: &mut Vec<Effect>,
    ) {
        let first = batch.id().and_then(|id| self.ids.find(id));
        let batch = UnreadBatch::of(batch.header());
        let fence = self.control.fences.last;
        match self.producers.check_sequence(batch.origin, batch.records) {
            Verdict::Duplicate(base) => {
                self.respond(publisher, base.plus(batch.records), self.stored(base), effects);
            }
            Verdict::Refuse(own) if own.code != ErrorCode::SequenceGap => match first {
                // It was a duplicate before the fence, and that ack was lost.
                Some(first) if own.code == ErrorCode::DuplicateForgotten => {
                    self.respond_with_first(publisher, first, effects)
                }
                Some(_) | None => self.refuse(publisher, own, effects),
            },
            Verdict::Refuse(_) | Verdict::Next | Verdict::KnownId(_) => {
                let grown = Refusal {
                    code: ErrorCode::ShardsGrown,
                    detail: fence.shards.into(),
                };
                self.respond(publisher, fence.cut, Err(grown), effects);
            }
        }
    }
}
