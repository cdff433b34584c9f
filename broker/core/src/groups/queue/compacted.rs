//! Makes sure that a group of a compacted shard gets a gap for the expired deletions that it may have missed.
//!
//! A [`SnapshotCursor`](crate::SnapshotCursor) puts one gap at the last expired deletion, which is enough for a reader that goes
//! through the offsets in their order. But a group may have acknowledged that offset while it has postponed an earlier one. So a
//! dispatched offset is a gap too if the snapshot has no record there, and a deletion at that offset or a later one has expired.
//!
//! A range of scheduled records also spans offsets that are acknowledged. There only a deletion with a time counts.

use core::ops::Range;

use felix_wire::{Gap, GapReason, Lost, Offset};

use super::Queue;
use crate::compaction::SnapshotCursor;
use crate::cursor::Delivery;
use crate::groups::context::Context;

impl Context<'_> {
    fn expired_below(&self) -> Offset {
        self.snapshot
            .map_or(Offset::ZERO, |snapshot| snapshot.expired_below())
    }

    /// Whether the gap at `offset` stands only for expired deletions without a `deliver_at`. A scheduled range has lost nothing then.
    pub(crate) fn spares_scheduled_records(&self, gap: &Gap, offset: Offset) -> bool {
        gap.reason == GapReason::NotKept
            && self.snapshot.is_some_and(|snapshot| {
                (snapshot.scheduled_expired_below()..snapshot.expired_below()).contains(&offset)
            })
    }

    /// The first horizon of a group that begins at `start`. A group takes the full history if it can, like a subscription at an offset.
    pub(crate) fn first_horizon(&self, start: Offset, log_start: Offset) -> Offset {
        let mut cursor = SnapshotCursor::resume(Offset::ZERO);
        if let Some(snapshot) = self.snapshot {
            cursor.plan(snapshot, start, log_start);
        }
        cursor.first_horizon()
    }
}

impl Queue {
    /// The offsets that were dispatched, and may have had a deletion that the group needs and that has expired.
    fn may_have_expired(&self, context: &Context<'_>) -> Range<Offset> {
        self.header.origin().first_horizon..context.expired_below().min(self.ledger.next())
    }

    /// The end of the offsets from `offset` on that have no record and need no gap, if memory has them.
    pub(crate) fn end_of_empty_offsets(&self, offset: Offset, context: &Context<'_>) -> Option<Offset> {
        let end = self.records.end_of_control_batch(offset, context)?;
        let expired = self.may_have_expired(context);
        if expired.is_empty() || offset >= expired.end {
            return Some(end);
        }
        (offset < expired.start).then(|| end.min(expired.start))
    }

    /// The batch or gap that covers `offset`, which dispatch has not skipped. `None` if it has to be read from the log.
    pub(crate) fn fetch(&mut self, offset: Offset, context: &mut Context<'_>) -> Option<Delivery> {
        // Only a member's task can apply the cutoff, because that may need the log.
        if (self.ledger.next().max(context.deleted_below)..self.header.origin().cutoff).contains(&offset) {
            self.records.find(offset)?;
        }
        // Below this limit the group must not read the ring, which has the full history. It would miss its gap there, or get values
        // that its first snapshot lacks.
        if offset >= self.header.origin().first_horizon.max(context.expired_below()) {
            return self.records.fetch(offset, self.header.has_log(), context);
        }
        Some(match self.records.find(offset)? {
            Delivery::Batch { to, batch, .. } if batch.is_control() => Delivery::Gap(Gap {
                from: offset,
                to: Some(self.may_have_expired(context).end.min(*to)),
                reason: GapReason::NotKept,
                lost: Lost::Unknown,
            }),
            found @ (Delivery::Batch { .. } | Delivery::Gap(_)) => found.clone(),
        })
    }

    /// Has to be called before the group takes a read. What it has read ahead earlier would hide the gap of a newer snapshot.
    pub(crate) fn drop_read_ahead(&mut self, context: &Context<'_>) {
        if self.ledger.next() < context.expired_below() {
            self.records
                .prune(self.ledger.next()..context.expired_below(), |_| true);
        }
    }
}
