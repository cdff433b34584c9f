//! The transactions of Kafka's producers in one shard: which are open, and which offsets their aborts hide.
//!
//! Two *markers* frame the records of a transaction. Each is a control batch with the whole [`Entry`] of its producer, so it can be
//! applied without the one before. A marker counts for publishers as soon as it is appended, and for readers once it is synced.

mod aborted;
mod admission;
mod cutoff;
mod read;
mod stored;
mod wait_notices;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use felix_wire::{Batch, IncomingBatch, Nanos, Offset, Origin, ProducerEpoch, ProducerId};

use crate::control::ControlState;
use crate::ring::shrink_if_sparse;
use crate::summary::{FIRST_TRANSACTIONS, TRANSACTIONS, write_section};
pub use aborted::CACHED_PAGES;
use aborted::{AbortedIndex, Span, SpanKind};
use admission::Binding;
pub use admission::TransactionRefusal;
pub use cutoff::{CutoffFilter, ReaderStart};
pub use read::{CommittedRead, Isolation, is_aborted};
pub(crate) use stored::{MARKER_KEY, PAGE_KEY};
pub use wait_notices::{AwaitedTransaction, WaitNotices};

/// Bytes of memory for an open transaction: its entries in three trees whose nodes may be half empty.
pub const OPEN_TRANSACTION_BYTES: u64 = 384;
/// The same for an ended one, with the binding of its producer.
const ENDED_BYTES: u64 = 400;
/// The shard remembers the last transaction of up to this many producers after its end, so that late markers have no effect.
const MAX_ENDED: usize = 256;
/// Maximum number of open transactions that one control batch repeats.
const MAX_REPEATED: usize = 256;

/// Identifies a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer, as its batches name it.
    pub producer: ProducerId,
    /// The producer's id in Kafka's protocol. The shard only stores it.
    pub kafka_id: i64,
    /// The epoch of its batches. An end may have a higher one, which fences the producer.
    pub epoch: ProducerEpoch,
    /// It rises with each transaction of the producer.
    pub number: u64,
    /// Whether the producer has aborted an earlier transaction in this epoch, so that a batch of that may still arrive.
    pub follows_abort: bool,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Readers get its records.
    Commit,
    /// Its records are hidden.
    Abort,
}

/// What the coordinator tells a shard about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// The shard takes its batches from now on.
    Begin,
    /// It has ended.
    End(Outcome),
}

/// What a marker needs next; see [`Shard::prepare_marker`](crate::Shard::prepare_marker).
#[derive(Debug)]
pub enum MarkerStep {
    /// The marker or a later one is synced.
    Done,
    /// Ask again after the next sync.
    Wait,
    /// Append this control batch, and ask again.
    Append(IncomingBatch),
}

/// A transaction that has begun in a shard, and has not ended there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// Which one it is.
    pub transaction: Transaction,
    /// The offset of its first marker.
    pub begin: Offset,
    /// When that was appended.
    pub since: Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// It was open before a part of the log that is lost, and may have ended there.
    InDoubt,
    Committed,
    Aborted,
    /// It may have been committed, so readers get a gap for its records.
    Unknown,
}

/// The latest transaction of a producer.
#[derive(Clone, Copy, Debug)]
struct Entry {
    transaction: Transaction,
    state: State,
    begin: Offset,
    /// The offset after the last record before `begin`.
    records_end: Offset,
    since: Nanos,
    /// The offset of the control batch that has the entry.
    written_at: Offset,
}

impl Entry {
    const fn is_open(&self) -> bool {
        matches!(self.state, State::Open | State::InDoubt)
    }

    fn as_open(&self) -> Option<OpenTransaction> {
        self.is_open().then_some(OpenTransaction {
            transaction: self.transaction,
            begin: self.begin,
            since: self.since,
        })
    }

    fn ended(self, outcome: Outcome) -> Self {
        let state = match outcome {
            Outcome::Commit => State::Committed,
            // The coordinator also aborts a transaction that it has finished and forgotten.
            Outcome::Abort if self.state == State::InDoubt => State::Unknown,
            Outcome::Abort => State::Aborted,
        };
        Self { state, ..self }
    }
}

/// Where and when the next batch is appended.
#[derive(Clone, Copy)]
pub(crate) struct LogEnd {
    pub(crate) offset: Offset,
    /// The offset after the last record.
    pub(crate) records_end: Offset,
    pub(crate) now: Nanos,
}

/// The transactions of one shard. A marker waits in `unsynced`, and changes the other fields only when it is synced.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactions {
    open: BTreeMap<ProducerId, Entry>,
    by_begin: BTreeMap<Offset, ProducerId>,
    /// Of producers without an open transaction, oldest first.
    ended: VecDeque<Entry>,
    aborted: AbortedIndex,
    /// The offset after the last synced marker.
    marked_to: Offset,
    unsynced: VecDeque<Entry>,
    /// Open transactions that were last written below this offset are due.
    repeats_below: Offset,
    /// Whether recovery has met a hole in the log.
    has_hole: bool,
    /// Only the leader knows their connections.
    bindings: BTreeMap<ProducerId, Binding>,
}

impl Transactions {
    /// The beginning of the oldest transaction whose end is not synced, or else `tail`.
    pub(crate) fn stable_offset(&self, tail: Offset) -> Offset {
        self.by_begin
            .first_key_value()
            .map_or(tail, |(begin, _)| tail.min(*begin))
    }

    /// The offset after the last record before that transaction, if there is one.
    pub(crate) fn committed_end(&self) -> Option<Offset> {
        let (_, producer) = self.by_begin.first_key_value()?;
        Some(self.open.get(producer)?.records_end)
    }

    /// See [`Shard::awaited_transaction`](crate::Shard::awaited_transaction).
    pub(crate) fn awaited(&self) -> Option<AwaitedTransaction> {
        let (&begin, producer) = self.by_begin.first_key_value()?;
        let since = self.open.get(producer)?.since;
        Some(AwaitedTransaction { begin, since })
    }

    pub(crate) fn open_of(&self, producer: ProducerId) -> Option<OpenTransaction> {
        self.active(producer)?.as_open()
    }

    /// The open transactions, oldest first.
    pub(crate) fn list_open(&self) -> impl Iterator<Item = OpenTransaction> {
        let mut latest = BTreeMap::new();
        for entry in self.open.values().chain(&self.unsynced) {
            latest.insert(entry.transaction.producer, entry);
        }
        let mut open = Vec::from_iter(latest.into_values().filter_map(Entry::as_open));
        open.sort_unstable_by_key(|open| open.begin);
        open.into_iter()
    }

    /// See [`Shard::prepare_marker`](crate::Shard::prepare_marker).
    pub(crate) fn prepare(&self, transaction: Transaction, marker: Marker, end: LogEnd) -> MarkerStep {
        let producer = transaction.producer;
        let append = |entry| MarkerStep::Append(stored::marker(entry, end.now));
        if let Some(latest) = self.latest(producer) {
            let number = latest.transaction.number;
            if latest.is_open() && number < transaction.number {
                return append(latest.ended(Outcome::Abort));
            }
            if let Marker::End(outcome) = marker
                && latest.is_open()
                && number == transaction.number
            {
                let mut ended = latest.ended(outcome);
                ended.transaction.epoch = transaction.epoch.max(latest.transaction.epoch);
                return append(ended);
            }
            if number >= transaction.number {
                return match self.unsynced_of(producer) {
                    Some(_) => MarkerStep::Wait,
                    None => MarkerStep::Done,
                };
            }
        }
        let entry = Entry {
            transaction,
            state: State::Open,
            begin: end.offset,
            records_end: end.records_end,
            since: end.now,
            written_at: end.offset,
        };
        match marker {
            Marker::Begin => self
                .aborted
                .prepare_room(end.now)
                .unwrap_or_else(|| append(entry)),
            // A leader that was replaced may only have missed the beginning. It cannot sync this batch.
            Marker::End(outcome) => append(entry.ended(outcome)),
        }
    }

    /// The log is synced below `tail`.
    pub(crate) fn sync_to(&mut self, tail: Offset) {
        while let Some(entry) = self.unsynced.pop_front_if(|entry| entry.written_at < tail) {
            self.settle(entry);
            shrink_if_sparse(&mut self.unsynced);
        }
        self.aborted.sync_to(tail);
    }

    /// Recovery has found a transactional batch. After a hole, the first marker of its transaction may be lost.
    pub(crate) fn replay_records(&mut self, origin: Origin, checksum: u32, offset: Offset, time: Nanos) {
        self.remember(origin.producer, checksum);
        if !self.has_hole || self.open.contains_key(&origin.producer) {
            return;
        }
        self.settle(Entry {
            // Any marker of the coordinator has a higher number, and so ends it.
            transaction: Transaction {
                producer: origin.producer,
                kafka_id: -1,
                epoch: origin.epoch,
                number: 0,
                follows_abort: false,
            },
            state: State::InDoubt,
            begin: offset,
            records_end: offset,
            since: time,
            written_at: offset,
        });
    }

    /// The part of its memory that [`Self::forget_ended`] can free.
    pub(crate) fn ended_bytes(&self) -> u64 {
        self.ended.len() as u64 * ENDED_BYTES
    }

    /// Forgets ended transactions that began before this time, until `bytes` are freed. Returns the bytes that are still to be freed.
    pub(crate) fn forget_ended(&mut self, before: Nanos, mut bytes: u64) -> u64 {
        while bytes > 0 && self.ended.front().is_some_and(|oldest| oldest.since < before) {
            self.forget_oldest();
            bytes = bytes.saturating_sub(ENDED_BYTES);
        }
        self.ended.shrink_to(2 * self.ended.len());
        bytes
    }

    fn forget_oldest(&mut self) {
        if let Some(oldest) = self.ended.pop_front()
            && self.unsynced_of(oldest.transaction.producer).is_none()
        {
            self.bindings.remove(&oldest.transaction.producer);
        }
    }

    fn settle(&mut self, entry: Entry) {
        let producer = entry.transaction.producer;
        if let Some(former) = self.open.remove(&producer) {
            self.by_begin.remove(&former.begin);
            // These offsets are empty unless the end of the former transaction is lost.
            self.aborted.add(Span {
                offsets: former.begin..entry.begin,
                kind: SpanKind::Unknown(producer),
            });
        } else {
            self.ended.retain(|ended| ended.transaction.producer != producer);
        }
        let hidden = match entry.state {
            State::Open | State::InDoubt | State::Committed => None,
            State::Aborted => Some(SpanKind::Aborted(producer)),
            State::Unknown => Some(SpanKind::Unknown(producer)),
        };
        if let Some(kind) = hidden {
            let offsets = entry.begin..entry.written_at;
            self.aborted.add(Span { offsets, kind });
        }
        self.marked_to = self.marked_to.max(entry.written_at.plus(1));
        self.insert(entry);
    }

    /// Adds the entry of a producer that has none.
    fn insert(&mut self, entry: Entry) {
        if entry.is_open() {
            self.by_begin.insert(entry.begin, entry.transaction.producer);
            self.open.insert(entry.transaction.producer, entry);
            return;
        }
        if self.ended.len() == MAX_ENDED {
            self.forget_oldest();
        }
        self.ended.push_back(entry);
    }

    fn latest(&self, producer: ProducerId) -> Option<&Entry> {
        self.active(producer).or_else(|| self.ended_of(producer))
    }

    /// The producer's latest entry, unless that is an end which is synced.
    fn active(&self, producer: ProducerId) -> Option<&Entry> {
        self.unsynced_of(producer).or_else(|| self.open.get(&producer))
    }

    fn unsynced_of(&self, producer: ProducerId) -> Option<&Entry> {
        self.unsynced
            .iter()
            .rfind(|entry| entry.transaction.producer == producer)
    }

    fn ended_of(&self, producer: ProducerId) -> Option<&Entry> {
        self.ended
            .iter()
            .rfind(|entry| entry.transaction.producer == producer)
    }
}

impl ControlState for Transactions {
    fn key(&self) -> &'static [u8] {
        MARKER_KEY
    }

    fn apply(&mut self, batch: &Batch, _: Offset) {
        for entry in stored::entries_in(batch) {
            if matches!(entry.state, State::Aborted | State::Unknown) {
                self.bindings.remove(&entry.transaction.producer);
            }
            self.unsynced.push_back(entry);
        }
        self.aborted.apply(batch);
    }

    fn due(&self, _: Nanos) -> Vec<u8> {
        let due = self.open.values().filter(|entry| {
            entry.written_at < self.repeats_below && self.unsynced_of(entry.transaction.producer).is_none()
        });
        let mut value = Vec::new();
        for entry in due.take(MAX_REPEATED) {
            entry.encode(&mut value);
        }
        value
    }

    fn write_summary(&self, _: Offset, out: &mut Vec<u8>) {
        if self.marked_to > Offset::ZERO {
            write_section(out, TRANSACTIONS, |out| stored::encode_summary(self, out));
        }
        if self.bindings.values().any(|binding| binding.first.is_some()) {
            write_section(out, FIRST_TRANSACTIONS, |out| {
                stored::encode_first_transactions(self, out)
            });
        }
    }

    fn read_summary(&mut self, tag: u32, section: &[u8]) {
        if tag == TRANSACTIONS {
            *self = stored::decode_summary(section).unwrap_or_default();
        } else if tag == FIRST_TRANSACTIONS {
            for (producer, first) in stored::first_transactions_in(section) {
                if self.knows(producer) {
                    self.bindings.entry(producer).or_default().first = Some(first);
                }
            }
        }
    }

    fn truncate(&mut self, end: Offset) {
        self.unsynced.retain(|entry| entry.written_at < end);
        self.aborted.truncate(end);
    }

    /// The end of a transaction and the page that has it follow its records, so only open transactions have to be repeated.
    fn prepare_removal_below(&mut self, offset: Offset, _: Offset) -> bool {
        self.repeats_below = self.repeats_below.max(offset);
        self.open.values().all(|entry| entry.written_at >= offset)
    }

    /// Nothing has to be written, because each recovery meets the same hole, or a summary that knows of it.
    fn mark_all_due(&mut self) {
        self.has_hole = true;
        for entry in self.open.values_mut() {
            entry.state = State::InDoubt;
        }
    }

    fn bytes(&self) -> u64 {
        let open = (self.open.len() + self.unsynced.len()) as u64 * OPEN_TRANSACTION_BYTES;
        open + self.ended_bytes() + self.aborted.bytes()
    }

    fn written_to(&self) -> Offset {
        self.unsynced
            .back()
            .map_or(self.marked_to, |last| last.written_at.plus(1))
    }
}
