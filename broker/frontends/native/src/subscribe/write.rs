//! Turns deliveries into the chunks of one write to a subscription's stream.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use felix_broker_service::memory::Batches;
use felix_core::{Delivery, MAX_BATCHES_PER_POLL, Matches, Selected, Source};
use felix_wire::{AppendBound, Batch, Deliver, Frame, IncomingBatch, Nanos, Offset, Selection, Stamp};

/// Approximate bytes before each batch: frame head, range of offsets, length of the selection.
const HEAD_BYTES: usize = 32;
/// Maximum bytes of the heads of all batches of one write.
pub(super) const MAX_HEADS_BYTES: u64 = (MAX_BATCHES_PER_POLL * HEAD_BYTES) as u64;
/// Batches with fewer bytes than this are copied into the write. They fill about a packet, and encrypting it costs ten times as much
/// as the copy.
pub(crate) const COPIED_BELOW: usize = 4 << 10;

/// One write to a subscription's QUIC stream, with its counts for credit, memory and metrics.
#[derive(Default)]
pub(super) struct Write {
    pub(super) chunks: Vec<Bytes>,
    /// The compressed batches that the subscriber has to get plain, each with the number of chunks before it.
    pub(super) to_unpack: Vec<(usize, Batch)>,
    /// The subscriber's feature bits, which say what it unpacks itself.
    features: u64,
    /// Bytes of the chunks that were made for this write, and of the batches that only it holds.
    pub(super) own_bytes: u64,
    /// The batches among the chunks. Other writes may hold them too.
    pub(super) shared: Batches,
    /// Bytes of the deliver frames, which use up credit.
    pub(super) deliver_bytes: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// By how many bytes the batches grow when the subscriber unpacks them.
    pub(super) saved_bytes: u64,
    /// When the first batch with records was stored.
    pub(super) oldest: Option<Nanos>,
    /// The offset after the last delivery.
    pub(super) next: Option<Offset>,
}

impl Write {
    /// Large batches are written as they lie in the ring, each after its head. Small ones are copied into one chunk. For each packet,
    /// QUIC searches the chunks from the first unacknowledged one on, so many small chunks would cost more than the copy.
    pub(super) fn of(deliveries: &mut Vec<Delivery>, source: Source, features: u64) -> Self {
        let mut write = Self {
            chunks: Vec::with_capacity(2 * deliveries.len()),
            next: deliveries.last().and_then(Delivery::end),
            features,
            ..Self::default()
        };
        let mut joined = BytesMut::with_capacity(deliveries.iter().map(joined_bytes).sum());
        for delivery in deliveries.drain(..) {
            match delivery {
                // A control batch is sent as an empty range: subscribers would skip it, and it may hold the committed offsets of a
                // thousand other subscriptions.
                Delivery::Batch { from, to, batch } if batch.is_control() => {
                    write.add_empty(from..to, &[], &mut joined)
                }
                Delivery::Batch { from, to, batch } => {
                    let all = Matches {
                        selection: Selection::All,
                        records: (to.0 - from.0).min(batch.record_count().into()),
                        batch,
                        is_cut: false,
                    };
                    write.add_records(from..to, all, source, &mut joined);
                }
                Delivery::Gap(gap) => Frame::Gap(gap).encode(&mut joined),
            }
        }
        write.finish(joined)
    }

    /// The same for what a key filter has let through. It has no chunks if there are no items. A range without a match gets the
    /// append bound of its end, because the last batch that has matched may lie far back.
    pub(super) fn of_selected(
        items: Vec<Selected>,
        source: Source,
        features: u64,
        bound_below: impl Fn(Offset) -> Option<AppendBound>,
    ) -> Self {
        let mut write = Self {
            features,
            ..Self::default()
        };
        let mut joined = BytesMut::with_capacity(items.iter().map(joined_bytes_of_selected).sum());
        for item in items {
            match item {
                Selected::Range(range, None) => {
                    let batch = bound_below(range.end).and_then(batch_with_bound);
                    write.add_empty(
                        range,
                        batch.as_ref().map_or(&[], |batch| batch.bytes()),
                        &mut joined,
                    );
                }
                Selected::Range(range, Some(matches)) => {
                    write.add_records(range, matches, source, &mut joined)
                }
                Selected::Gap(gap) => Frame::Gap(gap).encode(&mut joined),
            }
        }
        write.finish(joined)
    }

    /// Puts a frame before all others.
    pub(super) fn prepend(&mut self, frame: Bytes) {
        self.chunks.insert(0, frame);
        self.to_unpack.iter_mut().for_each(|(before, _)| *before += 1);
    }

    /// Adds a range without records. `control_batch` may be empty.
    fn add_empty(&mut self, range: Range<Offset>, control_batch: &[u8], joined: &mut BytesMut) {
        let before = joined.len();
        Deliver::encode_head(
            range.start,
            range.end,
            &Selection::All,
            control_batch.len(),
            joined,
        );
        joined.extend_from_slice(control_batch);
        self.deliver_bytes += (joined.len() - before) as u64;
    }

    #[inline]
    fn add_records(&mut self, range: Range<Offset>, matches: Matches, source: Source, joined: &mut BytesMut) {
        let batch = &matches.batch;
        let bytes = batch.len() as u64;
        let is_sent_as_stored = batch.codec().is_known_with(self.features);
        let sent_len = if is_sent_as_stored {
            batch.len()
        } else {
            batch.plain_len()
        };
        self.oldest.get_or_insert_with(|| batch.append_time());
        self.records += matches.records;
        self.bytes += sent_len as u64;
        self.saved_bytes += batch.plain_len().saturating_sub(sent_len) as u64;
        let before = joined.len();
        Deliver::encode_head(range.start, range.end, &matches.selection, sent_len, joined);
        self.deliver_bytes += (joined.len() - before + sent_len) as u64;
        if is_sent_as_stored && batch.len() < COPIED_BELOW {
            return joined.extend_from_slice(batch.bytes());
        }
        self.own_bytes += joined.len() as u64;
        if source == Source::Ring && !matches.is_cut {
            self.shared.push((batch.next_offset(), bytes));
        } else {
            self.own_bytes += bytes;
        }
        self.chunks.push(joined.split().freeze());
        if is_sent_as_stored {
            self.chunks.push(matches.batch.into_bytes());
        } else {
            self.to_unpack.push((self.chunks.len(), matches.batch));
        }
    }

    fn finish(mut self, joined: BytesMut) -> Self {
        if !joined.is_empty() {
            self.own_bytes += joined.len() as u64;
            self.chunks.push(joined.freeze());
        }
        self
    }
}

/// About how many bytes a delivery adds to the chunks that are made for the write.
fn joined_bytes(delivery: &Delivery) -> usize {
    match delivery {
        Delivery::Batch { batch, .. } if batch.len() < COPIED_BELOW => HEAD_BYTES + batch.len(),
        Delivery::Batch { .. } | Delivery::Gap(_) => HEAD_BYTES,
    }
}

/// The same for an item of a filter, without its selection.
fn joined_bytes_of_selected(item: &Selected) -> usize {
    match item {
        Selected::Range(_, Some(Matches { batch, .. })) if batch.len() < COPIED_BELOW => {
            HEAD_BYTES + batch.len()
        }
        Selected::Range(..) | Selected::Gap(_) => HEAD_BYTES,
    }
}

/// A control batch without content, from whose header a client takes the bound.
fn batch_with_bound(bound: AppendBound) -> Option<Batch> {
    let stamp = Stamp {
        base_offset: bound.offset,
        append_time: bound.time,
        ..Stamp::default()
    };
    Some(IncomingBatch::control(bound.time, b"", b"")?.stamp(&stamp))
}
