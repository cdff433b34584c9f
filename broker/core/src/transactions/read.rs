//! Hides the records of aborted transactions from readers. This looks only at the headers of batches.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Batch, Gap, GapReason, IncomingBatch, Lost, Nanos, Offset, Stamp};

use super::aborted::{Span, SpanKind};
use super::{Transactions, stored};
use crate::cursor::Delivery;

/// The key of the control batch that is delivered in place of aborted records. No log has it.
const HIDDEN_KEY: &[u8] = b"hidden";

/// Which records of transactions a reader gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Only committed ones. The reader waits at the stable offset.
    #[default]
    Committed,
    /// Also those of open and aborted transactions.
    Uncommitted,
}

/// Whether this batch of a delivery stands for aborted records, or for those that a cutoff hides.
pub fn is_aborted(batch: &Batch) -> bool {
    batch.control_key() == Some(HIDDEN_KEY)
}

pub(super) fn hidden_batch() -> Batch {
    let hidden = IncomingBatch::control(Nanos(0), HIDDEN_KEY, &[]).expect("the record is small");
    hidden.stamp(&Stamp::default())
}

/// Batches from the log on their way to a reader of committed records. The caller reads each [wanted page](Self::wanted_page) from the
/// log. That needs no access to the shard.
#[derive(Debug)]
pub struct CommittedRead {
    offsets: Range<Offset>,
    batches: Vec<Batch>,
    /// The spans that overlap `offsets`, and may name pages that have to be read.
    spans: Vec<Span>,
    /// Those that need no further read.
    resolved: Vec<Span>,
}

impl CommittedRead {
    /// The offset of the control batch that [`Self::take_page`] needs next, if any.
    pub fn wanted_page(&self) -> Option<Offset> {
        self.spans.iter().rev().find_map(page_of)
    }

    /// Takes the batch at the wanted offset, or `None` if that is lost. The records that a lost page covers become gaps.
    pub fn take_page(&mut self, batch: Option<&Batch>) {
        while let Some(span) = self.spans.pop() {
            let Some(at) = page_of(&span) else {
                self.resolved.push(span);
                continue;
            };
            match batch
                .filter(|batch| batch.base_offset() == at)
                .and_then(stored::spans_in)
            {
                Some(mut spans) => {
                    spans.retain(|span| span.overlaps(&self.offsets));
                    self.spans.append(&mut spans);
                }
                None => self.resolved.push(span),
            }
            return;
        }
    }

    /// What the reader gets. A page that is still wanted counts as lost.
    pub fn into_deliveries(self) -> Vec<Delivery> {
        let from = self.offsets.start;
        let mut deliveries = Vec::from_iter(
            self.batches
                .into_iter()
                .map(|batch| Delivery::from_offset(from, batch)),
        );
        for span in self.resolved.iter().chain(&self.spans) {
            hide(span, &mut deliveries);
        }
        deliveries
    }
}

impl Transactions {
    /// `stable` reaches from the reader's offset to the stable offset. The shard is locked, so this does not visit each batch.
    pub(crate) fn begin_read(&self, stable: Range<Offset>, mut batches: Vec<Batch>) -> CommittedRead {
        batches.truncate(batches.partition_point(|batch| batch.next_offset() <= stable.end));
        let offsets = stable.start..batches.last().map_or(stable.start, Batch::next_offset);
        CommittedRead {
            spans: self.spans_at(&offsets).cloned().collect(),
            offsets,
            batches,
            resolved: Vec::new(),
        }
    }

    /// Hides the aborted records in deliveries from `from` on, which lie below the stable offset. Returns false, and changes nothing,
    /// if that needs a page from the log.
    #[must_use]
    pub(crate) fn try_hide(&self, from: Offset, deliveries: &mut [Delivery]) -> bool {
        if !self.aborted.reaches(from) {
            return true;
        }
        let offsets = from..deliveries.last().and_then(Delivery::end).unwrap_or(from);
        if self.spans_at(&offsets).any(|span| page_of(span).is_some()) {
            return false;
        }
        for span in self.spans_at(&offsets) {
            hide(span, deliveries);
        }
        true
    }

    fn spans_at(&self, offsets: &Range<Offset>) -> impl Iterator<Item = &Span> {
        self.aborted.spans().iter().filter(|span| span.overlaps(offsets))
    }
}

const fn page_of(span: &Span) -> Option<Offset> {
    match span.kind {
        SpanKind::Page { at, .. } => Some(at),
        SpanKind::Aborted(_) | SpanKind::Unknown(_) => None,
    }
}

/// Replaces the records that a span hides. The span of a page may hide any record.
fn hide(span: &Span, deliveries: &mut [Delivery]) {
    let ending_by = |offset| deliveries.partition_point(|delivery| delivery.end() <= Some(offset));
    let within = ending_by(span.offsets.start)..ending_by(span.offsets.end);
    for delivery in &mut deliveries[within] {
        let Delivery::Batch { from, to, batch } = delivery else {
            continue;
        };
        let header = batch.header();
        match span.kind {
            _ if header.control => {}
            SpanKind::Aborted(producer) | SpanKind::Unknown(producer)
                if producer != header.origin.producer => {}
            SpanKind::Aborted(_) => *batch = hidden_batch(),
            SpanKind::Unknown(_) | SpanKind::Page { .. } => {
                *delivery = Delivery::Gap(Gap {
                    from: *from,
                    to: Some(*to),
                    reason: GapReason::Damaged,
                    lost: Lost::AtMost(from.distance_to(*to)),
                });
            }
        }
    }
}
