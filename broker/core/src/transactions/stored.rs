//! The bytes of markers, of pages and of the transactions in a summary. `docs/internals/log.md` describes them.

use alloc::vec::Vec;
use core::iter;

use bytes::{Buf, BufMut};
use felix_wire::{Batch, IncomingBatch, Nanos, Offset, ProducerEpoch, ProducerId};

use super::aborted::{Span, SpanKind};
use super::admission::{FirstTransactionAfterAbort, MAX_IN_FLIGHT};
use super::{Entry, State, Transaction, Transactions};

pub(crate) const MARKER_KEY: &[u8] = b"transactions";
pub(crate) const PAGE_KEY: &[u8] = b"aborted";
/// A page of this level would stand for more transactions than a shard has offsets.
const MAX_LEVEL: u64 = 16;
/// The flags of an entry.
const FOLLOWS_ABORT: u8 = 1;

impl Entry {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u128_le(self.transaction.producer.0);
        out.put_i64_le(self.transaction.kafka_id);
        out.put_u32_le(self.transaction.epoch.0);
        out.put_u64_le(self.transaction.number);
        out.put_u8(if self.transaction.follows_abort {
            FOLLOWS_ABORT
        } else {
            0
        });
        out.put_u8(match self.state {
            State::Open => 0,
            State::InDoubt => 1,
            State::Committed => 2,
            State::Aborted => 3,
            State::Unknown => 4,
        });
        out.put_u64_le(self.begin.0);
        out.put_u64_le(self.records_end.0);
        out.put_u64_le(self.since.0);
    }

    fn decode(bytes: &mut &[u8], written_at: Offset) -> Option<Self> {
        let producer = ProducerId(bytes.try_get_u128_le().ok()?);
        let kafka_id = bytes.try_get_i64_le().ok()?;
        let epoch = ProducerEpoch(bytes.try_get_u32_le().ok()?);
        let number = bytes.try_get_u64_le().ok()?;
        let flags = bytes.try_get_u8().ok()?;
        Some(Self {
            transaction: Transaction {
                producer,
                kafka_id,
                epoch,
                number,
                follows_abort: flags & FOLLOWS_ABORT != 0,
            },
            state: match bytes.try_get_u8().ok()? {
                0 => State::Open,
                1 => State::InDoubt,
                2 => State::Committed,
                3 => State::Aborted,
                4 => State::Unknown,
                _ => return None,
            },
            begin: get_offset(bytes)?,
            records_end: get_offset(bytes)?,
            since: Nanos(bytes.try_get_u64_le().ok()?),
            written_at,
        })
    }
}

impl Span {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.offsets.start.0);
        out.put_u64_le(self.offsets.end.0);
        match self.kind {
            SpanKind::Aborted(producer) => {
                out.put_u8(0);
                out.put_u128_le(producer.0);
            }
            SpanKind::Unknown(producer) => {
                out.put_u8(1);
                out.put_u128_le(producer.0);
            }
            SpanKind::Page { at, level } => {
                out.put_u8(2);
                out.put_u64_le(at.0);
                out.put_u64_le(level);
            }
        }
    }

    /// The span may name only a page below `pages_end`, so that no search runs in a circle.
    fn decode(bytes: &mut &[u8], pages_end: Offset) -> Option<Self> {
        let offsets = get_offset(bytes)?..get_offset(bytes)?;
        let kind = match bytes.try_get_u8().ok()? {
            0 => SpanKind::Aborted(ProducerId(bytes.try_get_u128_le().ok()?)),
            1 => SpanKind::Unknown(ProducerId(bytes.try_get_u128_le().ok()?)),
            2 => SpanKind::Page {
                at: get_offset(bytes).filter(|at| *at < pages_end)?,
                level: bytes.try_get_u64_le().ok().filter(|level| *level < MAX_LEVEL)?,
            },
            _ => return None,
        };
        (!offsets.is_empty()).then_some(Self { offsets, kind })
    }
}

fn get_offset(bytes: &mut &[u8]) -> Option<Offset> {
    bytes.try_get_u64_le().ok().map(Offset)
}

pub(super) fn marker(entry: Entry, now: Nanos) -> IncomingBatch {
    let mut value = Vec::new();
    entry.encode(&mut value);
    IncomingBatch::control(now, MARKER_KEY, &value).expect("the record is small")
}

pub(super) fn entries_in(batch: &Batch) -> impl Iterator<Item = Entry> {
    let record = batch
        .control_records()
        .find(|record| record.key == Some(MARKER_KEY));
    let mut value = record.map(|record| record.value).unwrap_or_default();
    iter::from_fn(move || Entry::decode(&mut value, batch.base_offset()))
}

pub(super) fn page<'a>(spans: impl Iterator<Item = &'a Span>, now: Nanos) -> IncomingBatch {
    let mut value = Vec::new();
    for span in spans {
        span.encode(&mut value);
    }
    IncomingBatch::control(now, PAGE_KEY, &value).expect("a page has a few kilobytes")
}

/// `None` unless the batch is a page.
pub(super) fn spans_in(batch: &Batch) -> Option<Vec<Span>> {
    let record = batch
        .control_records()
        .next()
        .filter(|record| record.key == Some(PAGE_KEY))?;
    decode_spans(record.value, batch.base_offset())
}

fn decode_spans(mut bytes: &[u8], pages_end: Offset) -> Option<Vec<Span>> {
    let mut spans = Vec::new();
    while !bytes.is_empty() {
        spans.push(Span::decode(&mut bytes, pages_end)?);
    }
    Some(spans)
}

pub(super) fn encode_summary(transactions: &Transactions, out: &mut Vec<u8>) {
    out.put_u64_le(transactions.marked_to.0);
    out.put_u32_le((transactions.open.len() + transactions.ended.len()) as u32);
    for entry in transactions.open.values().chain(&transactions.ended) {
        out.put_u64_le(entry.written_at.0);
        entry.encode(out);
    }
    for span in transactions.aborted.spans() {
        span.encode(out);
    }
}

pub(super) fn encode_first_transactions(transactions: &Transactions, out: &mut Vec<u8>) {
    for (producer, binding) in &transactions.bindings {
        if let Some(first) = binding.first {
            out.put_u128_le(producer.0);
            out.put_u64_le(first.number);
            for checksum in first.checksums {
                out.put_u32_le(checksum);
            }
        }
    }
}

pub(super) fn first_transactions_in(
    mut section: &[u8],
) -> impl Iterator<Item = (ProducerId, FirstTransactionAfterAbort)> {
    iter::from_fn(move || {
        let producer = ProducerId(section.try_get_u128_le().ok()?);
        let number = section.try_get_u64_le().ok()?;
        let mut checksums = [0; MAX_IN_FLIGHT];
        for checksum in &mut checksums {
            *checksum = section.try_get_u32_le().ok()?;
        }
        Some((producer, FirstTransactionAfterAbort { number, checksums }))
    })
}

pub(super) fn decode_summary(mut section: &[u8]) -> Option<Transactions> {
    let mut transactions = Transactions {
        marked_to: get_offset(&mut section)?,
        ..Transactions::default()
    };
    for _ in 0..section.try_get_u32_le().ok()? {
        let written_at = get_offset(&mut section)?;
        transactions.insert(Entry::decode(&mut section, written_at)?);
    }
    for span in decode_spans(section, Offset(u64::MAX))? {
        transactions.aborted.add(span);
    }
    Some(transactions)
}
