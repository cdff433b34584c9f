//! The model of one shard, which outlives all restarts: the list of its batches, and how far they were promised to clients. Its
//! methods assert that what the log does matches it.

use std::{ops::Range, time::Duration};

use felix_log::{End, Retention};
use felix_wire::{Batch, Nanos, Offset, Origin};

/// Bytes before each batch in a segment.
pub(crate) const FRAME: usize = 20;

pub(crate) struct Entry {
    pub(crate) batch: Batch,
    pub(crate) offsets: Range<Offset>,
    pub(crate) origin: Origin,
    /// When the log accepted it, by the monotonic clock.
    taken_at: Duration,
    /// When it was first acknowledged.
    acked_at: Option<Duration>,
    /// Whether it was damaged, or may have been lost with other batches. Only then may it be reported as damaged.
    pub(crate) is_flipped: bool,
    /// Whether it or its segment went missing. Its offsets then belong to the previous segment, and expire with that one.
    pub(crate) is_missing: bool,
}

pub(crate) struct Model {
    /// All batches that the log has accepted, except those that a recovery has truncated.
    pub(crate) entries: Vec<Entry>,
    /// The records below this offset were acknowledged or delivered, or a recovery has found them.
    pub(crate) promised: Offset,
    /// The records below this offset were promised before a completed tick, or before a clean stop.
    pub(crate) checkpointed: Offset,
    /// Damage from this offset on looks like a torn write to the next recovery.
    pub(crate) may_end_at: Option<Offset>,
    /// Whether there was damage after which the log cannot know its end.
    pub(crate) may_jump: bool,
    /// Where the log continued after it last lost its end.
    resumed_at: Option<Offset>,
    /// Retention has removed the records below this offset.
    pub(crate) removed: Offset,
    pub(crate) retention: Retention,
    /// Whether a start has followed a jump of the clock. The log cannot know the age of its segments then.
    pub(crate) ages_are_unknown: bool,
    /// The log's setting.
    pub(crate) sync_interval: Option<Duration>,
    /// Whether the log has accepted a batch with a sync interval since its last orderly stop.
    pub(crate) may_lose_early_acks: bool,
    /// The records below this offset must survive a crash, although they may have been acknowledged before their sync.
    pub(crate) synced: Offset,
}

impl Model {
    pub(crate) const fn new(retention: Retention) -> Self {
        Self {
            entries: Vec::new(),
            promised: Offset::ZERO,
            checkpointed: Offset::ZERO,
            may_end_at: None,
            may_jump: false,
            resumed_at: None,
            removed: Offset::ZERO,
            retention,
            ages_are_unknown: false,
            sync_interval: None,
            may_lose_early_acks: false,
            synced: Offset::ZERO,
        }
    }

    pub(crate) fn end(&self) -> Offset {
        let last = self.entries.last().map(|last| last.offsets.end);
        last.max(self.resumed_at).unwrap_or_default()
    }

    pub(crate) fn has(&self, origin: Origin) -> bool {
        self.entries.iter().any(|entry| entry.origin == origin)
    }

    fn has_flips(&self) -> bool {
        self.entries.iter().any(|entry| entry.is_flipped)
    }

    /// Whether the log must still have every batch.
    pub(crate) fn is_whole(&self) -> bool {
        self.removed == Offset::ZERO && !self.has_flips() && self.resumed_at.is_none()
    }

    /// The batches that have records in a range.
    pub(crate) fn within(&self, range: Range<Offset>) -> &[Entry] {
        let from = self
            .entries
            .partition_point(|entry| entry.offsets.end <= range.start);
        let to = self
            .entries
            .partition_point(|entry| entry.offsets.start < range.end);
        &self.entries[from..to]
    }

    fn promise(&mut self, base: Offset) -> &mut Entry {
        let found = self
            .entries
            .binary_search_by_key(&base, |entry| entry.offsets.start);
        let entry = &mut self.entries[found.expect("a batch begins at the offset")];
        self.promised = self.promised.max(entry.offsets.end);
        entry
    }

    pub(crate) fn taken(&mut self, batch: Batch, now: Duration) {
        let origin = batch.header().origin;
        let offsets = batch.base_offset()..batch.next_offset();
        let may_be_gone = |entry: &Entry| entry.is_flipped && Some(entry.offsets.end) <= self.resumed_at;
        let mut kept = self.entries.iter().filter(|entry| !may_be_gone(entry));
        assert!(
            kept.all(|entry| entry.origin != origin),
            "a retry is stored twice: {origin:?}"
        );
        assert_eq!(offsets.start, self.end(), "offsets are not dense");
        self.may_lose_early_acks |= self.sync_interval.is_some();
        self.entries.push(Entry {
            batch,
            offsets,
            origin,
            taken_at: now,
            acked_at: None,
            is_flipped: false,
            is_missing: false,
        });
    }

    pub(crate) fn acknowledged(&mut self, origin: Origin, base: Offset, now: Duration) {
        let entry = self.promise(base);
        assert_eq!(entry.origin, origin, "an ack names the offset of another batch");
        if entry.acked_at.is_some() {
            return;
        }
        entry.acked_at = Some(now);
        // A new ack proves that all acks which are older than the interval are synced.
        let interval = self.sync_interval.unwrap_or_default();
        let is_due = |entry: &&Entry| entry.acked_at.is_some_and(|then| then + interval <= now);
        let due = self.within(self.synced..self.end()).iter().rfind(is_due);
        self.synced = due.map_or(self.synced, |due| due.offsets.end);
    }

    pub(crate) fn delivered(&mut self, from: Offset, batch: &Batch) {
        let entry = self.promise(batch.base_offset());
        assert!(
            entry.offsets.contains(&from),
            "a reader at {from:?} gets {:?}",
            entry.offsets
        );
        assert!(
            entry.batch == *batch,
            "a reader at {from:?} gets other bytes than were stored"
        );
    }

    pub(crate) fn reported_damaged(&self, range: Range<Offset>) {
        // A recovery may have made the offsets jump without having notified its listener yet.
        let jumps = self.may_jump && range.end > self.end();
        // Before such a jump, a hole that a crash has torn may count as damage.
        let kept = self
            .may_end_at
            .map_or(self.promised, |end| end.min(self.promised));
        let may_be_lost = |entry: &Entry| entry.is_flipped || (self.may_jump && entry.offsets.end > kept);
        let is_true =
            (jumps || range.end <= self.end()) && self.within(range.clone()).iter().all(may_be_lost);
        assert!(is_true, "intact records are reported as damaged: {range:?}");
    }

    /// Checks the end of a recovered log. Returns whether promised records are gone without a gap, which is allowed for damage to
    /// the last writes before a crash.
    pub(crate) fn recovered(&mut self, end: End) -> bool {
        let may_end_at = self.may_end_at.take();
        let is_in_window = may_end_at.is_some_and(|least| (least..self.promised).contains(&end.offset));
        if is_in_window {
            self.promised = end.offset;
            self.resumed_at = Some(end.offset);
        } else if end.offset > self.end() && self.may_lose_early_acks {
            for entry in self
                .entries
                .iter_mut()
                .filter(|entry| entry.offsets.end > self.synced)
            {
                (entry.is_flipped, entry.is_missing) = (true, true);
            }
            self.resumed_at = Some(end.offset);
        } else if end.offset > self.end() {
            assert!(self.may_jump, "offsets jump without damage");
            for entry in &mut self.entries {
                entry.is_flipped |=
                    entry.offsets.end > may_end_at.map_or(self.promised, |end| end.min(self.promised));
                // A batch that was never promised may not have reached its segment.
                entry.is_missing |= entry.offsets.end > self.promised;
            }
            self.resumed_at = Some(end.offset);
        }
        assert!(
            end.offset >= self.promised,
            "promised records are gone: {:?}",
            end.offset..self.promised
        );
        self.entries.retain(|entry| entry.offsets.end <= end.offset);
        assert_eq!(end.offset, self.end(), "the log ends where no batch does");
        (self.promised, self.synced) = (end.offset, end.offset);
        let count = self.entries.len() as u64;
        assert!(end.index >= count, "the number of a batch is used again");
        if self.is_whole()
            && let Some(last) = self.entries.last()
        {
            let stamp = last.batch.stamp();
            assert_eq!(
                (end.index, end.term, end.time),
                (count, stamp.term, stamp.append_time)
            );
        }
        is_in_window
    }

    /// The bytes of the batches in a range, with their frames.
    pub(crate) fn bytes_within(&self, range: Range<Offset>) -> usize {
        let entries = self.within(range).iter();
        entries.map(|entry| FRAME + entry.batch.len()).sum()
    }

    /// `padding` is the most bytes of headers and padding that the remaining segments can have. Retention counts them too.
    pub(crate) fn removed_below(&mut self, offset: Offset, padding: usize, now: Duration) {
        let removed = self.within(self.removed.min(offset)..offset);
        // The time of a damaged batch may be lost with it.
        let newest = removed
            .iter()
            .rfind(|entry| !entry.is_missing && !entry.is_flipped);
        let is_old =
            self.ages_are_unknown || newest.is_none_or(|newest| now - newest.taken_at >= self.retention.age);
        let bytes = padding + self.bytes_within(offset..self.end());
        // A segment that ends in damage keeps the torn write after it, and those bytes count too.
        let is_surplus = self
            .retention
            .bytes
            .is_some_and(|limit| bytes as u64 >= limit || self.has_flips());
        assert!(
            is_old || is_surplus,
            "retention removes the records below {offset:?} too early"
        );
        self.removed = self.removed.max(offset);
    }

    pub(crate) fn found_time(&self, time: Nanos, found: Offset, kept: Range<Offset>) {
        for entry in self.within(kept).iter().filter(|entry| !entry.is_flipped) {
            let is_older = entry.batch.append_time() < time;
            assert_eq!(
                is_older,
                entry.offsets.start < found,
                "a search by time finds {found:?}, which is wrong for {:?}",
                entry.offsets
            );
        }
    }
}
