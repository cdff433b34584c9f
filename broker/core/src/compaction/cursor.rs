//! Decides whether a reader of a compacted shard reads the snapshot or the log, and turns parts into deliveries.
//!
//! **Expired deletions.** A reader may hold a value whose deletion has expired. So it gets a gap at the offset of the last such
//! deletion, which has no record any more. A reader that began with a snapshot needs none for the deletions below that snapshot's
//! horizon, because the snapshot had none of their values.
//!
//! **Damaged parts.** A reader *falls back* to the full history for the offsets of a part that cannot be read, as far as the log has
//! them. There it also meets values that were deleted, so from then on it may need the gap for any later deletion that expires.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Batch, Gap, GapReason, Lost, Offset};

use super::runs::{empty, first_delivery};
use super::snapshot::Snapshot;
use super::stored::part_in;
use crate::cursor::Delivery;

/// What a reader has to remember about snapshots. Its offset is not part of that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCursor {
    /// The horizon of the snapshot with which the reader began; 0 if it began otherwise.
    first_horizon: Offset,
    /// Whether being at offset 0 proves that the reader has seen no record. That is not so for a group, which may deliver that offset
    /// again.
    is_new_at_zero: bool,
    /// A new reader takes the snapshot even if the log has the whole history.
    wants_snapshot: bool,
    /// The lowest offset at which the reader has fallen back to the full history.
    fell_back_at: Option<Offset>,
    /// The offset after the last damaged part that it has met. Once that part is replaced, the log has only a gap in its place.
    damaged_end: Offset,
    /// The offsets that it reads in the full history, although they lie below the horizon.
    history_start: Offset,
    history_end: Offset,
    /// The first offset of the log, as the last plan knew it.
    log_start: Offset,
}

/// Where a reader's next delivery comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// From the ring or the log, as in any stream.
    Log,
    /// It needs no read: a gap, or offsets without a record.
    Deliver(Delivery),
    /// From the part at this offset of the log. [`SnapshotCursor::unpack`] takes what is read there.
    Part(Offset),
    /// From the log, in place of the snapshot, and only below this offset. [`cut_history`](super::cut_history) takes what is read.
    History(Offset),
}

impl SnapshotCursor {
    /// For a reader that starts at the earliest record. It reads the snapshot.
    pub const LATE_JOINER: Self = Self {
        first_horizon: Offset::ZERO,
        is_new_at_zero: true,
        wants_snapshot: true,
        fell_back_at: None,
        damaged_end: Offset::ZERO,
        history_start: Offset::ZERO,
        history_end: Offset::ZERO,
        log_start: Offset::ZERO,
    };

    /// For a subscription that starts at an offset. `first_horizon` is what an earlier cursor has told it, or 0.
    pub fn resume(first_horizon: Offset) -> Self {
        Self {
            first_horizon,
            wants_snapshot: first_horizon > Offset::ZERO,
            ..Self::LATE_JOINER
        }
    }

    /// For a reader of the full history at these offsets, as far as the log has it.
    pub(super) fn in_history(offsets: Range<Offset>) -> Self {
        Self {
            history_start: offsets.start,
            history_end: offsets.end,
            ..Self::default()
        }
    }

    /// The same cursor for a group or a named subscription. Those may have seen records although they are at offset 0, so the shard
    /// stores their first horizon when they begin.
    #[must_use]
    pub const fn begun_at(self, first_horizon: Offset) -> Self {
        Self {
            first_horizon,
            is_new_at_zero: false,
            ..self
        }
    }

    /// The reader has got no value whose deletion lies below this offset. See [`Self::resume`].
    pub fn first_horizon(&self) -> Offset {
        self.first_horizon
            .min(self.fell_back_at.unwrap_or(Offset(u64::MAX)))
    }

    /// The lowest offset at which the reader has taken the full history in place of a damaged part.
    pub(crate) const fn fell_back_at(&self) -> Option<Offset> {
        self.fell_back_at
    }

    /// Plans the delivery at `next`. The log has the offsets from `log_start` on.
    pub fn plan(&mut self, snapshot: &Snapshot, next: Offset, log_start: Offset) -> Plan {
        self.log_start = log_start;
        if next >= snapshot.horizon {
            // The parts lie in the log too, and are not worth reading there.
            let end = snapshot.end_of_parts_at(next);
            return end.map_or(Plan::Log, |end| Plan::Deliver(empty(next..end)));
        }
        // A reader that has passed an expired deletion must not leave the snapshot before its gap.
        let is_in_log = next >= log_start.max(snapshot.expired_below);
        if next == Offset::ZERO && self.is_new_at_zero && (self.wants_snapshot || !is_in_log) {
            self.first_horizon = snapshot.horizon;
        }
        if is_in_log && next >= self.first_horizon.max(self.damaged_end) {
            return Plan::Log;
        }
        self.plan_in(snapshot, next)
    }

    fn plan_in(&self, snapshot: &Snapshot, next: Offset) -> Plan {
        if next >= self.log_start && (self.history_start..self.history_end).contains(&next) {
            return Plan::History(self.history_end);
        }
        let part = snapshot.part_from(next);
        let damage = snapshot.gap_from(next);
        let expired = self.expired_from(snapshot, next);
        if let Some(damage) = damage.filter(|damage| damage.start <= next) {
            return Plan::Deliver(gap(next..damage.end, GapReason::Damaged));
        }
        if expired == Some(next) {
            return Plan::Deliver(gap(next..next.plus(1), GapReason::NotKept));
        }
        if let Some(part) = part.filter(|part| part.offsets.start <= next) {
            return Plan::Part(part.at);
        }
        let starts = [
            part.map(|part| part.offsets.start),
            damage.map(|it| it.start),
            expired,
        ];
        let end = starts.into_iter().flatten().fold(snapshot.horizon, Offset::min);
        Plan::Deliver(empty(next..end))
    }

    /// The offset at which this reader gets its gap for expired deletions, unless it has passed it.
    fn expired_from(&self, snapshot: &Snapshot, next: Offset) -> Option<Offset> {
        (snapshot.expired_below > next.max(self.first_horizon()))
            .then(|| Offset(snapshot.expired_below.0 - 1))
    }

    /// Appends the deliveries from `next` on, after [`Plan::Part`]. `batches` are those of the log from that part on; none if it is
    /// lost. If nothing is appended, the reader has fallen back to the full history, and has to plan again.
    pub fn unpack(
        &mut self,
        snapshot: &Snapshot,
        mut next: Offset,
        batches: &[Batch],
        out: &mut Vec<Delivery>,
    ) {
        let first = next;
        while next < snapshot.horizon {
            let delivery = match self.plan_in(snapshot, next) {
                Plan::Deliver(delivery) => Some(delivery),
                Plan::Part(at) => match batches.binary_search_by_key(&at, Batch::base_offset) {
                    Err(_) if next > first => None,
                    found => self.of_part(snapshot, next, found.ok().map(|index| &batches[index])),
                },
                Plan::Log | Plan::History(_) => None,
            };
            let Some(delivery) = delivery else { return };
            next = delivery.end().unwrap_or(snapshot.horizon);
            out.push(delivery);
        }
    }

    /// `None` if the reader falls back.
    fn of_part(&mut self, snapshot: &Snapshot, next: Offset, stored: Option<&Batch>) -> Option<Delivery> {
        let part = snapshot.part_from(next);
        let offsets = part.map_or(next..snapshot.horizon, |part| part.offsets.clone());
        let expired = self.expired_from(snapshot, next);
        let end = expired.map_or(offsets.end, |expired| expired.min(offsets.end));
        let is_expected = |batch: &Batch| (batch.base_offset()..batch.next_offset()) == offsets;
        match stored.and_then(part_in).filter(is_expected) {
            Some(batch) if end < offsets.end => Some(first_delivery(&batch, next..end)),
            Some(batch) => Some(Delivery::from_offset(next, batch)),
            None if next < self.log_start => {
                Some(gap(next..offsets.end.min(self.log_start), GapReason::Damaged))
            }
            None => {
                self.is_new_at_zero = false;
                self.fell_back_at = Some(self.fell_back_at.map_or(next, |former| former.min(next)));
                self.damaged_end = self.damaged_end.max(part.map_or(next, |part| part.at.plus(1)));
                self.history_start = next;
                self.history_end = match expired {
                    Some(_) => end,
                    // The reader needs no gap so far. It also reads the expired deletions from the log, so that it needs none later
                    // either.
                    None => end.max(snapshot.expired_below).min(snapshot.horizon),
                };
                None
            }
        }
    }
}

const fn gap(offsets: Range<Offset>, reason: GapReason) -> Delivery {
    Delivery::Gap(Gap {
        from: offsets.start,
        to: Some(offsets.end),
        reason,
        lost: Lost::Unknown,
    })
}
