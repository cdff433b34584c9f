//! Where a group finds the bytes of its records. It keeps the batches that have unacknowledged records, for redelivery.
//!
//! A group of a memory stream reads new batches through an ordinary cursor, so the slow-subscriber policies apply to what it has not
//! dispatched yet. A group of a stream with a log reads the ring, and otherwise has a member's task read the log.

mod failed_records;
mod missed;
mod stall;

use alloc::{collections::BTreeMap, vec::Vec};
use core::{ops::Range, slice, time::Duration};

use felix_wire::{Gap, Offset, SlowPolicy, SubscriptionName};

use super::{consumer::ConsumerId, context::Context, ledger::Ledger};
use crate::{
    attach::not_kept,
    cursor::{CursorId, Delivery},
    cursors::dropped_in,
    ring::cost,
};
pub use failed_records::{FailedRecords, PartlyFailedBatch};
pub use missed::Missed;
use missed::MissedCounts;
use stall::Stall;
pub use stall::StallLimit;

/// Maximum plain bytes of the partly failed batches that are taken at a time. The shard is locked while plain ones are cut, and the
/// compressed ones of other groups wait.
const MAX_CUT_BYTES: usize = 4 << 20;

#[derive(Clone, Debug)]
struct Kept {
    /// The end of the offsets for which it is kept.
    to: Offset,
    delivery: Delivery,
    /// The records of the batch, or its failed ones when it was last taken for a cut. So a cut that has freed nothing is tried again
    /// only for half as many.
    records: u64,
    /// The batch was taken for a cut, whose result may replace it.
    awaits_cut: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    /// Batches and gaps by the first offset for which they are kept. They do not overlap.
    kept: BTreeMap<Offset, Kept>,
    bytes: u64,
    /// On a memory stream while the group has members: its cursor, and the first offset that this has not returned.
    cursor: Option<(CursorId, Offset)>,
    /// The offset at which dispatch waits for a read of the log.
    wanted: Option<Offset>,
    /// The member's task that is reading it.
    reader: Option<ConsumerId>,
    stall: Stall,
    /// The records that its cursors have dropped, without a gap that the present one has not returned yet.
    dropped: u64,
    missed: MissedCounts,
}

impl Records {
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) const fn is_attached(&self) -> bool {
        self.cursor.is_some()
    }

    pub(crate) const fn attach(&mut self, cursor: CursorId, at: Offset) {
        self.cursor = Some((cursor, at));
    }

    /// All records that its cursors have dropped.
    fn dropped(&self, context: &Context<'_>) -> u64 {
        let pending = self
            .cursor
            .and_then(|(cursor, _)| context.cursors.pending_gap(cursor, context.history));
        self.dropped + pending.map_or(0, dropped_in)
    }

    /// A member gets this gap.
    pub(crate) fn count_gap(&mut self, gap: Gap) {
        self.missed.add(gap);
    }

    /// Adds what the group has missed since the last call to `out`. `policy` is that of its cursors.
    pub(crate) fn take_missed(
        &mut self,
        name: &SubscriptionName,
        policy: Option<SlowPolicy>,
        context: &Context<'_>,
        out: &mut Vec<Missed>,
    ) {
        let dropped = self.dropped(context);
        self.missed.take(name, policy, dropped, out);
    }

    /// Drops the cursor and all that is kept.
    pub(crate) fn detach(&mut self, context: &mut Context<'_>) {
        self.kept.clear();
        self.bytes = 0;
        self.detach_cursor(context);
    }

    /// Drops the cursor, and forgets the reads and the stall timeout.
    pub(crate) fn detach_cursor(&mut self, context: &mut Context<'_>) {
        let left = Self {
            kept: core::mem::take(&mut self.kept),
            bytes: self.bytes,
            dropped: self.dropped(context),
            missed: self.missed,
            ..Self::default()
        };
        if let Some((cursor, _)) = core::mem::replace(self, left).cursor {
            context.has_unblocked |= context.cursors.detach(cursor, context.history);
        }
    }

    /// Whether a group with the policy `block` has held memory for too long. `limit` is `None` unless publishers wait for memory.
    pub(crate) fn has_stalled(
        &mut self,
        limit: Option<StallLimit>,
        now: Duration,
        context: &Context<'_>,
    ) -> bool {
        let pins = self
            .cursor
            .is_some_and(|(cursor, _)| context.cursors.pins_for_publishers(cursor));
        let limit = limit.filter(|limit| pins || self.bytes > limit.min_bytes());
        self.stall.has_expired(limit, now)
    }

    /// The batch or gap that covers `offset`, which lies below the tail. `None` if it has to be read from the log.
    pub(crate) fn fetch(
        &mut self,
        offset: Offset,
        has_log: bool,
        context: &mut Context<'_>,
    ) -> Option<Delivery> {
        // The ring or the group may still have the batch.
        if offset < context.deleted_below {
            return Some(Delivery::Gap(not_kept(offset, context.deleted_below)));
        }
        while let Some((_, read_to)) = self.cursor
            && read_to <= offset
            && self.read_cursor(offset, context)
        {}
        if let Some(kept) = self.find(offset) {
            return Some(kept.clone());
        }
        if let Some(found) = in_ring(offset, context) {
            self.keep(found);
            return self.find(offset).cloned();
        }
        let read_to = self.cursor.map(|(_, read_to)| read_to);
        let end = self.next_kept(offset).min(context.history.earliest().offset);
        let end = read_to
            .map_or(end, |read_to| end.min(read_to))
            .max(offset.plus(1));
        (!has_log).then(|| Delivery::Gap(not_kept(offset, end)))
    }

    /// Moves the cursor past records that will not be dispatched.
    pub(crate) fn skip_to(&mut self, end: Offset, context: &mut Context<'_>) {
        while let Some((_, read_to)) = self.cursor
            && read_to < end
            && self.read_cursor(end, context)
        {}
    }

    /// Takes the cursor's next deliveries, and keeps those that reach beyond `from`. Returns false if there were none.
    fn read_cursor(&mut self, from: Offset, context: &mut Context<'_>) -> bool {
        let Some((cursor, _)) = self.cursor else {
            return false;
        };
        let mut deliveries = Vec::new();
        context.has_unblocked |= context.cursors.poll(cursor, 1, context.history, &mut deliveries);
        let has_read = !deliveries.is_empty();
        for delivery in deliveries {
            let end = offsets(&delivery).end;
            self.cursor = Some((cursor, end));
            if let Delivery::Gap(gap) = delivery {
                self.dropped += dropped_in(gap);
            }
            if end > from {
                self.keep(delivery);
            }
        }
        has_read
    }

    /// The end of the control batch at `offset`, if there is one and memory has it.
    pub(crate) fn end_of_control_batch(&self, offset: Offset, context: &Context<'_>) -> Option<Offset> {
        match self.find(offset).cloned().or_else(|| in_ring(offset, context))? {
            Delivery::Batch { to, batch, .. } => batch.is_control().then_some(to),
            Delivery::Gap(_) => None,
        }
    }

    pub(crate) const fn request_read(&mut self, from: Offset) {
        self.wanted = Some(from);
    }

    /// Each dispatch decides anew what it needs from the log.
    pub(crate) const fn withdraw_read(&mut self) {
        self.wanted = None;
    }

    pub(crate) const fn awaits_read(&self) -> bool {
        self.wanted.is_some()
    }

    pub(crate) const fn is_being_read(&self) -> bool {
        self.reader.is_some()
    }

    /// The offset that this task has to read, if a read is wanted and no other task makes it.
    pub(crate) fn begin_read(&mut self, reader: ConsumerId) -> Option<Offset> {
        if self.is_being_read() {
            return None;
        }
        let from = self.wanted?;
        self.reader = Some(reader);
        Some(from)
    }

    pub(crate) fn end_read(&mut self, reader: ConsumerId) {
        self.reader.take_if(|own| *own == reader);
    }

    /// Those deliveries of the log whose offsets are needed.
    pub(crate) fn select(
        &self,
        mut deliveries: Vec<Delivery>,
        is_needed: impl Fn(Range<Offset>) -> bool,
    ) -> Vec<Delivery> {
        deliveries.retain(|delivery| {
            // The end of a batch may be kept already. Then only its beginning counts.
            let Range { start, end } = offsets(delivery);
            is_needed(start..end.min(self.next_kept(start)))
        });
        deliveries
    }

    /// Whether batches are kept for all of these offsets.
    pub(crate) fn covers(&self, mut range: Range<Offset>) -> bool {
        while !range.is_empty() {
            let Some(Delivery::Batch { to, .. }) = self.find(range.start) else {
                return false;
            };
            range.start = *to;
        }
        true
    }

    /// Drops what overlaps `range` and is done.
    pub(crate) fn prune(&mut self, range: Range<Offset>, is_done: impl Fn(Range<Offset>) -> bool) {
        let mut below = range.end;
        while let Some((&from, &Kept { to, .. })) = self.kept.range(..below).next_back()
            && to > range.start
        {
            if is_done(from..to) {
                self.remove(from);
            }
            below = from;
        }
    }

    /// Makes sure that no kept batch stands for `offset`.
    pub(crate) fn forget(&mut self, offset: Offset) {
        if let Some(Delivery::Batch { from, to, batch }) = self.find(offset).cloned() {
            self.remove(from);
            for (from, to) in [(from, offset), (offset.plus(1), to)] {
                let batch = batch.clone();
                self.keep(Delivery::Batch { from, to, batch });
            }
        }
    }

    /// Copies failed records out of their plain batches.
    pub(crate) fn compact(&mut self, ledger: &Ledger, sent_to: Offset) {
        for whole in self.take_partly_failed(false, ledger, sent_to) {
            if let Ok(plain) = whole.batch().to_plain()
                && let Some(failed) = whole.cut(plain)
            {
                self.replace(failed);
            }
        }
    }

    /// The compressed batches, or the plain ones, of which at most half of the records have failed and all others are acknowledged.
    /// They stay kept. The held records below `sent_to` count as failed, because they may wait behind a stuck key.
    pub(crate) fn take_partly_failed(
        &mut self,
        compressed: bool,
        ledger: &Ledger,
        sent_to: Offset,
    ) -> Vec<PartlyFailedBatch> {
        let runs = ledger.runs();
        let mut batches = Vec::new();
        if runs.records() == runs.held_records() && sent_to == Offset::ZERO {
            return batches;
        }
        let mut bytes = 0;
        for (&from, kept) in &mut self.kept {
            let to = kept.to;
            let Delivery::Batch { batch, .. } = &kept.delivery else {
                continue;
            };
            if batch.is_compressed() != compressed || to > ledger.next() {
                continue;
            }
            let failed = || runs.within(from..to).map(|(part, _)| part);
            let records: u64 = failed().map(|part| part.start.distance_to(part.end)).sum();
            if !(1..=kept.records / 2).contains(&records)
                || runs.within(from.max(sent_to)..to).any(|(_, run)| run.is_held())
                || ledger.schedule().overlaps(from..to)
            {
                continue;
            }
            kept.records = records;
            kept.awaits_cut = true;
            batches.push(PartlyFailedBatch {
                range: from..to,
                failed: failed().collect(),
                batch: batch.clone(),
            });
            bytes += batch.plain_len();
            if bytes >= MAX_CUT_BYTES {
                break;
            }
        }
        batches
    }

    /// Keeps the failed records instead of their batch. A batch that was dropped and kept anew since it was taken, as by a redrive,
    /// awaits no cut. It stays whole, because it may be needed for other records.
    pub(crate) fn replace(&mut self, failed: FailedRecords) {
        if let Some(kept) = self.kept.get_mut(&failed.range.start)
            && kept.awaits_cut
            && let Delivery::Batch { batch, .. } = &mut kept.delivery
        {
            self.bytes = self.bytes - cost(batch.len()) + cost(failed.batch.len());
            *batch = failed.batch;
            kept.awaits_cut = false;
        }
    }

    /// Drops batches, the oldest first, until `bytes` are freed. Returns how many were.
    pub(crate) fn release(&mut self, bytes: u64, must_stay: impl Fn(Range<Offset>) -> bool) -> u64 {
        let mut freed = 0;
        self.kept.retain(|&from, Kept { to, delivery, .. }| {
            let stays = freed >= bytes || matches!(delivery, Delivery::Gap(_)) || must_stay(from..*to);
            freed += if stays { 0 } else { bytes_of(delivery) };
            stays
        });
        self.bytes -= freed;
        freed
    }

    pub(crate) fn find(&self, offset: Offset) -> Option<&Delivery> {
        let (_, Kept { to, delivery, .. }) = self.kept.range(..=offset).next_back()?;
        (*to > offset).then_some(delivery)
    }

    /// What is kept for `offset`, or else for the next later one.
    pub(crate) fn first_from(&self, offset: Offset) -> Option<&Delivery> {
        self.find(offset).or_else(|| self.find(self.next_kept(offset)))
    }

    fn next_kept(&self, offset: Offset) -> Offset {
        let next = self.kept.range(offset..).next();
        next.map_or(Offset(u64::MAX), |(from, _)| *from)
    }

    /// Keeps a delivery for those of its first offsets that nothing covers yet.
    pub(crate) fn keep(&mut self, mut delivery: Delivery) {
        let Range { start, end } = offsets(&delivery);
        let end = end.min(self.next_kept(start));
        if start >= end || self.find(start).is_some() {
            return;
        }
        let records = match &mut delivery {
            Delivery::Batch { to, batch, .. } => {
                *to = end;
                u64::from(batch.record_count())
            }
            Delivery::Gap(gap) => {
                gap.to = Some(end);
                0
            }
        };
        self.bytes += bytes_of(&delivery);
        let kept = Kept {
            to: end,
            delivery,
            records,
            awaits_cut: false,
        };
        self.kept.insert(start, kept);
    }

    fn remove(&mut self, from: Offset) {
        if let Some(Kept { delivery, .. }) = self.kept.remove(&from) {
            self.bytes -= bytes_of(&delivery);
            self.stall.count(plain_bytes_of(&delivery));
        }
    }
}

/// The committed records of the ring's batch from `offset` on. `None` also if memory cannot tell which those are.
fn in_ring(offset: Offset, context: &Context<'_>) -> Option<Delivery> {
    let entry = context
        .history
        .ring()
        .last_where(|entry| entry.start.offset <= offset)?;
    if offset >= entry.end.offset {
        return None;
    }
    let mut delivery = Delivery::from_offset(offset, entry.batch.clone());
    let is_decided = entry.batch.is_control()
        || (offset < context.stable_offset()
            && context
                .transactions
                .try_hide(offset, slice::from_mut(&mut delivery)));
    is_decided.then_some(delivery)
}

fn offsets(delivery: &Delivery) -> Range<Offset> {
    match delivery {
        Delivery::Batch { from, to, .. } => *from..*to,
        Delivery::Gap(gap) => gap.from..gap.to.unwrap_or(gap.from),
    }
}

fn bytes_of(delivery: &Delivery) -> u64 {
    match delivery {
        Delivery::Batch { batch, .. } => cost(batch.len()),
        Delivery::Gap(_) => cost(0),
    }
}

/// Like [`bytes_of`], before compression. A group's throughput counts these, because its members work on plain records.
fn plain_bytes_of(delivery: &Delivery) -> u64 {
    match delivery {
        Delivery::Batch { batch, .. } => cost(batch.plain_len()),
        Delivery::Gap(_) => cost(0),
    }
}
