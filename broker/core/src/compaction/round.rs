//! One round of compaction, as a state machine that its caller feeds with what a late joiner would read.
//!
//! *Indexing* reads the log from the old horizon on, and finds the last offset of each key. *Packing* then reads from offset 0 to where
//! that has ended, the new horizon, and packs the records that no later one replaces.
//!
//! If the table of keys fills, *marking* reads from offset 0 to there and marks the replaced records. Indexing then goes on with an
//! empty table. A snapshot for each full table would be simpler, but all of them would stay in the log until the last one.
//!
//! If a part of the old snapshot is damaged, its records come from the log, together with those that were replaced or deleted. So the
//! round [begins again](Round::repairing), and indexes the log from there on.

mod linked_parts;
mod partial;
mod unfinished;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{Batch, IncomingBatch, Nanos, Offset, Record, SparseBuilder, Stamp};

use super::backlog::ProgressMeter;
use super::cursor::SnapshotCursor;
use super::keys::{KEY_BYTES, KeyHash, KeyTable};
use super::marks::Marks;
use super::snapshot::{MAX_ENTRIES, Part, Snapshot};
use super::stored::{self, KEY, PART_OVERHEAD_BYTES};
use super::times::{MAX_TIMES, Times};
use crate::cursor::Delivery;
pub use partial::PartialSnapshot;
pub use unfinished::UnfinishedSnapshot;

/// The keys of this many records are looked up together, so that their cache misses overlap.
const LOOKUPS: usize = 32;
/// A record takes at most this much more in a part than in its batch: for its offset, and for a longer difference of timestamps.
const RECORD_GROWTH_BYTES: u64 = 14;

/// How a round works.
#[derive(Clone, Copy, Debug)]
pub struct RoundSettings {
    /// The most memory for the table of keys.
    pub table_bytes: usize,
    /// The most records that a round marks, with one bit each. A snapshot may have half as many.
    pub max_marks: usize,
    /// A part ends at about this size.
    pub part_bytes: usize,
    /// The secret key of the keys' hash.
    pub seed: [u8; 16],
    /// Deletions expire at this age. `None` keeps them for ever.
    pub deletion_retention: Option<Duration>,
    /// The deletions from this offset on stay whatever their age; see [`LogStartOffsets`](super::LogStartOffsets).
    pub keeps_deletions_from: Offset,
    /// When the round begins.
    pub now: Nanos,
}

/// Why a round cannot write its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoundFailure {
    /// The snapshot would have more parts than it can list.
    #[error(
        "the shard has more live data than a snapshot can hold; delete keys, or copy them into a stream with more shards"
    )]
    TooLarge,
    /// See [`RoundSettings::max_marks`].
    #[error(
        "the shard has too many keys for this broker's memory; give it more, or copy the keys into a stream with more shards"
    )]
    TooManyKeys,
    /// Two passes have met different records.
    #[error("records were damaged during the round; the next one goes on without them")]
    Damaged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Indexing,
    Marking,
    /// Packing without writing, to find the size of the snapshot.
    Measuring,
    Packing,
    /// The last parts and their list are yet to be appended.
    Finishing,
    Done,
    Failed(RoundFailure),
}

/// One round. Its caller repeats this until neither has anything:
///
/// 1. It appends each [`Self::due_batch`], and calls [`Self::appended`].
/// 2. It reads at [`Self::wanted`], and calls [`Self::take`] unless [`Self::repairing`] replaces the round. Each pass has its own
///    [`Self::cursor`].
///
/// The next round continues the parts of a round that is given up. It is [handed them](Self::into_unfinished), or finds them in the log.
#[derive(Debug)]
pub struct Round {
    phase: Phase,
    next: Offset,
    /// The snapshot that the round replaces, without its parts and gaps.
    old: Snapshot,
    /// The offsets of the backlog. They end before `tail` if the round continues parts with a lower horizon.
    backlog: Range<Offset>,
    tail: Offset,
    settings: RoundSettings,
    keys: KeyTable,
    marks: Marks,
    /// Whether the table of keys has filled.
    has_marked: bool,
    /// The deletions below this offset expire.
    expires_below: Offset,
    /// Where indexing has begun: at the backlog, or below it after damage.
    indexed_from: Offset,
    /// The times of the old snapshot, and those that indexing has met. The new snapshot gets those of its records.
    times: Times,
    /// The old snapshot and all records of the backlog, or what was measured.
    expected_bytes: u64,
    /// The number of parts that measuring has found, from its beginning on.
    measured_parts: Option<usize>,
    max_partial_bytes: Option<u64>,
    partial: Option<PartialSnapshot>,
    /// What a failed round has left, until indexing is over.
    unfinished: Option<UnfinishedSnapshot>,
    /// The parts of an interrupted round that indexing has met so far.
    recovered: Option<UnfinishedSnapshot>,
    /// False once the round has given up the parts of an earlier one.
    may_continue: bool,
    /// A failed round has written the parts below this offset.
    packs_from: Offset,
    progress: ProgressMeter,
    /// Until indexing is over, its horizon is the end of the pass.
    snapshot: Snapshot,
    /// The open part, and the stamp of the batch that had its last record.
    open: Option<(SparseBuilder, Stamp)>,
    sealed: VecDeque<Batch>,
}

impl Round {
    /// A round that replaces `old`, in a log that is synced below `tail` and has no later snapshot.
    pub fn new(old: &Snapshot, tail: Offset, settings: &RoundSettings) -> Self {
        let expires_below = settings.deletion_retention.map(|age| {
            old.older_than(age, settings.now)
                .min(settings.keeps_deletions_from)
        });
        Self {
            phase: Phase::Indexing,
            next: old.horizon,
            old: Snapshot {
                parts: Vec::new(),
                gaps: Vec::new(),
                times: old.times.clone(),
                ..*old
            },
            backlog: old.horizon..tail,
            tail,
            settings: *settings,
            keys: key_table(old.horizon..tail, settings),
            marks: Marks::default(),
            has_marked: false,
            expires_below: expires_below.unwrap_or_default().min(old.horizon),
            indexed_from: old.horizon,
            times: old.times.clone(),
            expected_bytes: old.bytes,
            measured_parts: None,
            max_partial_bytes: None,
            partial: None,
            unfinished: None,
            recovered: None,
            may_continue: true,
            packs_from: Offset::ZERO,
            progress: ProgressMeter::new(old),
            snapshot: Snapshot {
                horizon: tail,
                expired_below: old.expired_below,
                scheduled_expired_below: old.scheduled_expired_below,
                ..Snapshot::default()
            },
            open: None,
            sealed: VecDeque::new(),
        }
    }

    /// The round that has to take the place of this one, if `cursor` has read records from the log that this one has not indexed.
    pub fn repairing(&self, cursor: &SnapshotCursor) -> Option<Self> {
        let from = cursor.fell_back_at().filter(|from| *from < self.indexed_from)?;
        Some(self.restarted(from..self.tail))
    }

    /// A round in place of this one, which indexes these offsets.
    fn restarted(&self, indexed: Range<Offset>) -> Self {
        let mut round = Self::new(&self.old, indexed.end, &self.settings);
        round.tail = self.tail;
        round.max_partial_bytes = self.max_partial_bytes;
        round.may_continue = self.may_continue;
        if indexed.start < self.backlog.start {
            round.next = indexed.start;
            round.indexed_from = indexed.start;
            round.keys = key_table(indexed, &self.settings);
            // The backlog may have no record, and the last record never expires.
            round.expires_below = Offset::ZERO;
        }
        round
    }

    /// Whether the present pass indexes keys. A pass begins when this changes, or when [`Self::wanted`] goes back.
    pub fn is_indexing(&self) -> bool {
        self.phase == Phase::Indexing
    }

    /// The cursor with which the present pass begins.
    pub fn cursor(&self) -> SnapshotCursor {
        if self.is_indexing() {
            SnapshotCursor::in_history(self.indexed_from..self.backlog.start)
        } else {
            SnapshotCursor::LATE_JOINER
        }
    }

    /// The memory of its table of keys and its marks.
    pub const fn memory_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.marks.memory_bytes()
    }

    /// The offset from which the round needs deliveries; `None` once it has read all.
    pub fn wanted(&self) -> Option<Offset> {
        matches!(
            self.phase,
            Phase::Indexing | Phase::Marking | Phase::Measuring | Phase::Packing
        )
        .then_some(self.next)
    }

    /// The horizon of its snapshot, once it is [about to write](Self::bytes_to_write) that.
    pub const fn horizon(&self) -> Offset {
        self.snapshot.horizon
    }

    /// The most bytes that the round writes, if it is about to begin with that.
    pub fn bytes_to_write(&self) -> Option<u64> {
        (self.phase == Phase::Packing && self.next == Offset::ZERO).then_some(self.expected_bytes)
    }

    /// Inserts a pass that makes [`Self::bytes_to_write`] nearly exact. After many deletions or updates that is far less. Otherwise
    /// a nearly full disk could never be freed by deleting keys. Returns false if the round has had that pass.
    pub fn measure(&mut self) -> bool {
        debug_assert!(self.bytes_to_write().is_some());
        if self.measured_parts.is_none() {
            self.phase = Phase::Measuring;
            self.expected_bytes = 0;
            self.measured_parts = Some(0);
        }
        self.phase == Phase::Measuring
    }

    /// Takes the deliveries that begin at [`Self::wanted`]. Returns the progress that [earns credit](super::PublishCredit::grant).
    pub fn take(&mut self, deliveries: &[Delivery]) -> u64 {
        let mut bytes = 0;
        for delivery in deliveries {
            match (delivery, self.phase) {
                (Delivery::Batch { batch, .. }, Phase::Indexing) if batch.is_control() => {
                    self.recover_part(batch)
                }
                (Delivery::Batch { batch, .. }, _) if batch.is_control() => {}
                (Delivery::Batch { batch, .. }, Phase::Indexing) => self.index_keys(batch),
                (Delivery::Batch { batch, .. }, Phase::Marking) => self.mark_replaced(batch),
                (Delivery::Batch { batch, .. }, Phase::Measuring | Phase::Packing) => {
                    self.pack_survivors(batch)
                }
                (Delivery::Gap(gap), Phase::Measuring | Phase::Packing) => {
                    self.add_gap(self.next..gap.to.unwrap_or(self.next).min(self.snapshot.horizon));
                }
                (Delivery::Gap(_), Phase::Indexing | Phase::Marking) => {}
                (_, Phase::Finishing | Phase::Done | Phase::Failed(_)) => {}
            }
            if let Delivery::Batch { batch, .. } = delivery {
                bytes += self.progress_of(batch);
            }
            self.next = delivery.end().unwrap_or(self.next).min(self.snapshot.horizon);
            if self.next == self.snapshot.horizon || self.has_no_more_marks() {
                self.end_pass();
                break;
            }
        }
        bytes
    }

    /// The credit is meant for a round that reads its snapshot once and its backlog twice. Further reads must not let the log grow
    /// further: those of the parts that lie between the records, and the pass that measures.
    fn progress_of(&mut self, batch: &Batch) -> u64 {
        if batch.is_control() {
            return 0;
        }
        let bytes = self.progress.read(batch.len() as u64, self.is_indexing());
        if self.measured_parts.is_some() {
            bytes / 2
        } else {
            bytes
        }
    }

    /// The next control batch, if one is ready.
    pub fn due_batch(&self, now: Nanos) -> Result<Option<IncomingBatch>, RoundFailure> {
        if self.snapshot.parts.len() + self.snapshot.gaps.len() > MAX_ENTRIES {
            return Err(RoundFailure::TooLarge);
        }
        let batch = match (self.phase, self.sealed.front()) {
            (Phase::Failed(failure), _) => return Err(failure),
            (_, Some(part)) => self.batch_of_part(part, now),
            (Phase::Finishing, None) => IncomingBatch::control(now, KEY, &stored::encode(&self.snapshot)),
            (_, None) => return Ok(None),
        };
        batch.map(Some).ok_or(RoundFailure::TooLarge)
    }

    /// The due batch of `length` bytes has got the offset `at`.
    pub fn appended(&mut self, at: Offset, length: usize) {
        let Some(part) = self.sealed.pop_front() else {
            self.phase = Phase::Done;
            return;
        };
        let offsets = part.base_offset()..part.next_offset();
        self.snapshot.parts.push(Part { offsets, at });
        self.snapshot.bytes += length as u64;
    }

    /// Visits the records of a batch from `next` to the horizon, with the hashes of their keys.
    fn visit<'a>(&mut self, batch: &'a Batch, visit: impl Fn(&mut Self, Offset, &Record<'_>, KeyHash)) {
        let mut records = records(batch, self.next..self.snapshot.horizon).peekable();
        let mut some = Vec::with_capacity(LOOKUPS);
        while records.peek().is_some() {
            let hashed = |(offset, record): (Offset, Record<'a>)| {
                (offset, self.keys.hash(record.key.unwrap_or_default()), record)
            };
            some.clear();
            some.extend(records.by_ref().take(LOOKUPS).map(hashed));
            self.keys.prefetch(some.iter().map(|(_, hash, _)| *hash));
            for (offset, hash, record) in &some {
                // The table of keys has filled.
                if *offset >= self.snapshot.horizon {
                    return;
                }
                visit(self, *offset, record, *hash);
            }
        }
    }

    fn index_keys(&mut self, batch: &Batch) {
        // Any record may be the latest of its key, and the table does not know the size of the one that it replaces.
        self.expected_bytes += batch.len() as u64 + u64::from(batch.record_count()) * RECORD_GROWTH_BYTES;
        self.visit(batch, |round, offset, _, hash| {
            if round.keys.insert(hash, offset).is_none() {
                round.snapshot.horizon = offset;
            }
        });
        self.times.add(
            batch.next_offset().min(self.snapshot.horizon),
            batch.append_time(),
        );
    }

    fn is_replaced(&mut self, offset: Offset, record: &Record<'_>, hash: KeyHash) -> bool {
        self.marks.advance(offset) || (record.key.is_some() && self.keys.has_later(hash, offset))
    }

    fn mark_replaced(&mut self, batch: &Batch) {
        self.visit(batch, |round, offset, record, hash| {
            if round.is_replaced(offset, record, hash) {
                round.marks.mark();
            }
        });
        // With so many keys in the old snapshot, each round would cover only a little of its backlog, and yet leave a whole snapshot
        // in the log.
        if self.next < self.backlog.start && self.marks.count() > self.settings.max_marks / 2 {
            self.phase = Phase::Failed(RoundFailure::TooManyKeys);
        }
    }

    fn has_no_more_marks(&self) -> bool {
        self.phase == Phase::Marking && self.marks.count() >= self.settings.max_marks
    }

    fn pack_survivors(&mut self, batch: &Batch) {
        let stamp = batch.stamp();
        self.visit(batch, |round, offset, record, hash| {
            if round.phase == Phase::Measuring {
                round.consider_horizon(offset);
            }
            if round.is_replaced(offset, record, hash) {
                return;
            }
            if !round.snapshot.times.covers(offset) {
                round.snapshot.times.copy_entry(&round.times, offset);
            }
            if offset < round.packs_from {
                return;
            }
            if record.deletes && offset < round.expires_below {
                round.snapshot.expire(offset, record);
            } else {
                round.pack(offset, record, &stamp);
            }
        });
    }

    fn pack(&mut self, offset: Offset, record: &Record<'_>, stamp: &Stamp) {
        if let Some((part, last)) = &mut self.open
            && part.len() + record.size() <= self.settings.part_bytes
        {
            if part.push(offset, record) {
                *last = *stamp;
                return;
            }
            // Timestamps that are far apart would otherwise make a part of each record, and more parts than a snapshot can list.
            if let Some(copy) = part.with_distant_record(offset, record)
                && copy.len() <= self.settings.part_bytes
            {
                self.open = Some((copy, *stamp));
                return;
            }
        }
        self.seal();
        let mut part = SparseBuilder::new(offset);
        if part.push(offset, record) {
            self.open = Some((part, *stamp));
        } else {
            // A compacted stream accepts no record of this size.
            self.add_gap(offset..offset.plus(1));
        }
    }

    fn seal(&mut self) {
        let Some((part, stamp)) = self.open.take() else {
            return;
        };
        if let (Phase::Measuring, Some(parts)) = (self.phase, &mut self.measured_parts) {
            *parts += 1;
            self.expected_bytes += (part.len() + PART_OVERHEAD_BYTES) as u64;
        } else {
            let end = part.end();
            self.sealed.extend(part.seal(end, &stamp));
        }
    }

    fn add_gap(&mut self, offsets: Range<Offset>) {
        let offsets = offsets.start.max(self.packs_from)..offsets.end;
        if offsets.is_empty() {
            return;
        }
        self.seal();
        let gaps: &mut Vec<_> = &mut self.snapshot.gaps;
        match gaps.last_mut().filter(|last| last.end == offsets.start) {
            Some(last) => last.end = offsets.end,
            None => gaps.push(offsets),
        }
    }

    fn end_pass(&mut self) {
        self.seal();
        let has_no_more_marks = self.has_no_more_marks();
        if !matches!(self.phase, Phase::Indexing | Phase::Failed(_)) && !self.marks.end_pass() {
            self.phase = Phase::Failed(RoundFailure::Damaged);
        }
        match self.phase {
            Phase::Indexing if self.snapshot.horizon < self.backlog.end => {
                self.progress.table_has_filled();
                self.has_marked = true;
                self.phase = Phase::Marking;
                self.next = Offset::ZERO;
            }
            // Retention may have removed the log up to the old horizon, so the new one must not lie below.
            Phase::Marking if has_no_more_marks && self.snapshot.horizon < self.backlog.start => {
                self.phase = Phase::Failed(RoundFailure::TooManyKeys);
            }
            // The rest of the backlog is left to the next round.
            Phase::Marking if has_no_more_marks => self.begin_packing(),
            Phase::Marking => {
                self.keys.clear();
                self.phase = Phase::Indexing;
                self.snapshot.horizon = self.backlog.end;
            }
            Phase::Indexing => self.begin_packing(),
            Phase::Measuring => {
                let parts = self.snapshot.parts.len() + self.measured_parts.unwrap_or(0);
                let entries = parts + self.snapshot.gaps.len();
                self.snapshot.gaps.retain(|gap| gap.end <= self.packs_from);
                self.phase = Phase::Packing;
                self.next = Offset::ZERO;
                if entries > MAX_ENTRIES {
                    self.phase = Phase::Failed(RoundFailure::TooLarge);
                }
            }
            Phase::Packing => {
                // Retention may have removed the log below the old horizon.
                assert!(
                    self.snapshot.horizon >= self.old.horizon.min(self.tail),
                    "a snapshot's horizon never goes back"
                );
                self.finish_times();
                self.phase = Phase::Finishing;
            }
            Phase::Finishing | Phase::Done | Phase::Failed(_) => {}
        }
    }

    /// A reader that starts at a later time needs no gap for expired deletions or damage, so their times are kept too.
    fn finish_times(&mut self) {
        let Snapshot {
            horizon,
            expired_below,
            gaps,
            times,
            ..
        } = &mut self.snapshot;
        for end in gaps.iter().map(|gap| gap.end).chain([*expired_below]) {
            if let Some(last) = end.0.checked_sub(1) {
                times.copy_entry(&self.times, Offset(last));
            }
        }
        // The last time is the end of a partial snapshot.
        let indexed_to = self.times.end();
        if indexed_to > *horizon {
            times.copy_entry(&self.times, Offset(indexed_to.0 - 1));
        }
        times.thin(MAX_TIMES);
    }

    fn begin_packing(&mut self) {
        let unfinished = self.take_unfinished();
        if let Some(unfinished) = &unfinished
            && let Some(round) = self.indexing_less(unfinished)
        {
            *self = round;
            return;
        }
        // The last record never expires, because Kafka's consumers wait for it.
        if self.keys.is_empty() {
            self.expires_below = Offset::ZERO;
        }
        if let Some(unfinished) = unfinished {
            self.adopt(unfinished);
        }
        self.phase = Phase::Packing;
        self.next = Offset::ZERO;
        // Two consecutive parts have more than a quarter of `part_bytes`.
        let most_parts = 8 * (self.expected_bytes / self.settings.part_bytes as u64) + 1;
        self.expected_bytes += most_parts * PART_OVERHEAD_BYTES as u64;
        // Measuring shows in advance whether there are too many parts. A round that fails later would leave its parts in the log.
        if most_parts > MAX_ENTRIES as u64 {
            self.measure();
        }
    }
}

/// A table for the keys at these offsets, or for as many as fit.
fn key_table(offsets: Range<Offset>, settings: &RoundSettings) -> KeyTable {
    let keys = usize::try_from(offsets.start.distance_to(offsets.end)).unwrap_or(usize::MAX);
    KeyTable::new(keys.min(settings.table_bytes / KEY_BYTES).max(1), &settings.seed)
}

/// The records of a batch at these offsets.
fn records(batch: &Batch, offsets: Range<Offset>) -> impl Iterator<Item = (Offset, Record<'_>)> {
    let base = batch.base_offset();
    let all = batch
        .try_records()
        .expect("a compacted stream has no compressed batch")
        .flatten()
        .map(move |record| (record.offset(base), record));
    all.filter(move |(offset, _)| offsets.contains(offset))
}
