//! One round of compaction, as a state machine that its caller feeds with what a late joiner would read.
//!
//! The first pass reads the log from the old horizon on, and notes the last offset of each key. Where it ends, or where its table is
//! full, is the new horizon. The second pass reads from offset 0 to there, and packs the records that no later one replaces.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{Batch, IncomingBatch, Nanos, Offset, Record, SparseBuilder, Stamp};

use super::keys::{KEY_BYTES, KeyHash, KeyTable};
use super::snapshot::{MAX_ENTRIES, Part, Snapshot};
use super::stored::{self, KEY, PART_KEY, PART_OVERHEAD_BYTES};
use crate::cursor::Delivery;

/// The keys of this many records are looked up together, so that their cache misses overlap.
const LOOKUPS: usize = 32;

/// How a round works.
#[derive(Clone, Copy, Debug)]
pub struct RoundSettings {
    /// The most memory for the table of keys.
    pub table_bytes: usize,
    /// A part ends at about this size.
    pub part_bytes: usize,
    /// The secret key of the keys' hash.
    pub seed: [u8; 16],
    /// Deletions expire at this age. `None` keeps them for ever.
    pub deletion_retention: Option<Duration>,
    /// When the round begins.
    pub now: Nanos,
}

/// A round cannot write its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the shard has more live data than a snapshot can hold; delete keys, or copy them into a stream with more shards"
)]
pub struct ShardTooLarge;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    FirstPass,
    /// The second pass without writing, to find the size of the snapshot.
    Measuring,
    SecondPass,
    /// The last parts and their list are yet to be appended.
    Finishing,
    Done,
    /// Measuring has found more parts than a snapshot can list.
    TooLarge,
}

/// One round. Its caller repeats this until neither has anything:
///
/// 1. It appends each [`Self::due_batch`], and calls [`Self::appended`].
/// 2. It reads at [`Self::wanted`] with a [late joiner's cursor](super::SnapshotCursor::LATE_JOINER), and calls [`Self::take`].
///
/// A round that is given up leaves parts in the log that nothing refers to.
#[derive(Debug)]
pub struct Round {
    phase: Phase,
    next: Offset,
    keys: KeyTable,
    part_bytes: usize,
    /// The deletions below this offset expire.
    expires_below: Offset,
    /// The latest append time of the first pass.
    time: Nanos,
    /// The old snapshot and the first record of each key in the first pass, or what was measured.
    expected_bytes: u64,
    /// The number of parts that measuring has found, from its beginning on.
    measured_parts: Option<usize>,
    snapshot: Snapshot,
    /// The open part, and the stamp of the batch that had its last record.
    open: Option<(SparseBuilder, Stamp)>,
    sealed: VecDeque<Batch>,
}

impl Round {
    /// A round that replaces `old`, in a log that is synced below `tail` and has no later snapshot.
    pub fn new(old: &Snapshot, tail: Offset, settings: &RoundSettings) -> Self {
        let expires_below = settings
            .deletion_retention
            .map(|age| old.older_than(age, settings.now));
        Self {
            phase: Phase::FirstPass,
            next: old.horizon,
            keys: KeyTable::new(Self::table_bytes(old, tail, settings) / KEY_BYTES, &settings.seed),
            part_bytes: settings.part_bytes,
            expires_below: expires_below.unwrap_or_default(),
            time: Nanos(0),
            expected_bytes: old.bytes,
            measured_parts: None,
            snapshot: Snapshot {
                horizon: tail,
                expired_below: old.expired_below,
                times: old.times.clone(),
                ..Snapshot::default()
            },
            open: None,
            sealed: VecDeque::new(),
        }
    }

    /// The memory that [`Self::new`] takes for the table of keys.
    pub fn table_bytes(old: &Snapshot, tail: Offset, settings: &RoundSettings) -> usize {
        let offsets = usize::try_from(old.horizon.distance_to(tail)).unwrap_or(usize::MAX);
        offsets
            .saturating_mul(KEY_BYTES)
            .min(settings.table_bytes)
            .max(KEY_BYTES)
    }

    /// The offset from which the round needs deliveries; `None` once it has read all.
    pub fn wanted(&self) -> Option<Offset> {
        matches!(
            self.phase,
            Phase::FirstPass | Phase::Measuring | Phase::SecondPass
        )
        .then_some(self.next)
    }

    /// About the most bytes that the snapshot takes. It is known from the end of the first pass on.
    pub const fn expected_bytes(&self) -> u64 {
        self.expected_bytes
    }

    /// Inserts a pass that makes [`Self::expected_bytes`] nearly exact, before the second one begins. After many deletions or updates
    /// that is far less. Otherwise a nearly full disk could never be freed by deleting keys. Returns false if that pass is over.
    pub fn measure(&mut self) -> bool {
        debug_assert!(self.next == Offset::ZERO);
        if self.measured_parts.is_none() {
            (self.phase, self.expected_bytes, self.measured_parts) = (Phase::Measuring, 0, Some(0));
        }
        self.phase == Phase::Measuring
    }

    /// Takes the deliveries that begin at [`Self::wanted`].
    pub fn take(&mut self, deliveries: &[Delivery]) {
        for delivery in deliveries {
            let end = delivery.end().unwrap_or(self.next).min(self.snapshot.horizon);
            match (delivery, self.phase) {
                (Delivery::Batch { batch, .. }, _) if batch.is_control() => {}
                (Delivery::Batch { batch, .. }, Phase::FirstPass) => self.note_keys(batch),
                (Delivery::Batch { batch, .. }, Phase::Measuring | Phase::SecondPass) => {
                    self.pack_survivors(batch)
                }
                (Delivery::Gap(_), Phase::Measuring | Phase::SecondPass) => self.add_gap(self.next..end),
                (Delivery::Gap(_), Phase::FirstPass)
                | (_, Phase::Finishing | Phase::Done | Phase::TooLarge) => {}
            }
            self.next = end;
            if end >= self.snapshot.horizon {
                return self.end_pass();
            }
        }
    }

    /// The next control batch, if one is ready.
    pub fn due_batch(&self, now: Nanos) -> Result<Option<IncomingBatch>, ShardTooLarge> {
        if self.phase == Phase::TooLarge || self.snapshot.parts.len() + self.snapshot.gaps.len() > MAX_ENTRIES
        {
            return Err(ShardTooLarge);
        }
        let batch = match self.sealed.front() {
            Some(part) => IncomingBatch::control(now, PART_KEY, part.bytes()),
            None if self.phase == Phase::Finishing => {
                IncomingBatch::control(now, KEY, &stored::encode(&self.snapshot))
            }
            None => return Ok(None),
        };
        batch.map(Some).ok_or(ShardTooLarge)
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

    fn note_keys(&mut self, batch: &Batch) {
        self.time = self.time.max(batch.append_time());
        let record_bytes = (batch.len() as u64).div_ceil(batch.record_count().into());
        self.visit(batch, |round, offset, _, hash| {
            match round.keys.insert(hash, offset) {
                Some(is_new) => round.expected_bytes += if is_new { record_bytes } else { 0 },
                None => round.snapshot.horizon = offset,
            }
        });
    }

    fn pack_survivors(&mut self, batch: &Batch) {
        let stamp = batch.stamp();
        self.visit(batch, |round, offset, record, hash| {
            if record.key.is_some() && round.keys.has_later(hash, offset) {
                return;
            }
            if record.deletes && offset < round.expires_below {
                round.snapshot.expired_below = round.snapshot.expired_below.max(offset.plus(1));
            } else {
                round.pack(offset, record, &stamp);
            }
        });
    }

    fn pack(&mut self, offset: Offset, record: &Record<'_>, stamp: &Stamp) {
        if let Some((part, last)) = &mut self.open
            && part.len() + record.size() <= self.part_bytes
            && part.push(offset, record)
        {
            *last = *stamp;
            return;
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
        self.seal();
        let gaps: &mut Vec<_> = &mut self.snapshot.gaps;
        match gaps.last_mut().filter(|last| last.end == offsets.start) {
            Some(last) => last.end = offsets.end,
            None => gaps.push(offsets),
        }
    }

    fn end_pass(&mut self) {
        self.seal();
        match self.phase {
            Phase::FirstPass => {
                // The last record never expires, because Kafka's consumers wait for it.
                if self.keys.is_empty() {
                    self.expires_below = Offset::ZERO;
                }
                self.snapshot.add_time(self.time);
                (self.phase, self.next) = (Phase::SecondPass, Offset::ZERO);
                // Two consecutive parts have more than `part_bytes`. A round that fails later would leave its parts in the log.
                if self.expected_bytes / self.part_bytes as u64 > MAX_ENTRIES as u64 / 4 {
                    self.measure();
                }
            }
            Phase::Measuring => {
                let entries = self.measured_parts.unwrap_or(0) + mem::take(&mut self.snapshot.gaps).len();
                self.phase = if entries > MAX_ENTRIES {
                    Phase::TooLarge
                } else {
                    Phase::SecondPass
                };
                self.next = Offset::ZERO;
            }
            Phase::SecondPass => self.phase = Phase::Finishing,
            Phase::Finishing | Phase::Done | Phase::TooLarge => {}
        }
    }
}

/// The records of a batch at these offsets.
fn records(batch: &Batch, offsets: Range<Offset>) -> impl Iterator<Item = (Offset, Record<'_>)> {
    let base = batch.base_offset();
    let all = batch
        .records()
        .flatten()
        .map(move |record| (record.offset(base), record));
    all.filter(move |(offset, _)| offsets.contains(offset))
}
