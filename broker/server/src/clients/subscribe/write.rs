//! Turns deliveries into the chunks of one write to a subscription's stream.

use bytes::{Bytes, BytesMut};
use felix_core::{Delivery, MAX_BATCHES_PER_POLL, Source};
use felix_wire::{Deliver, Frame, Nanos, Offset, Selection};

use crate::shards::memory_account::Batches;

/// Approximate bytes before each batch: frame head, range of offsets, length of the selection.
const HEAD_BYTES: usize = 32;
/// Maximum bytes of the heads of all batches of one write.
pub(super) const MAX_HEADS_BYTES: u64 = (MAX_BATCHES_PER_POLL * HEAD_BYTES) as u64;
/// Batches with fewer bytes than this are copied into the write. They fill about a packet, and encrypting it costs ten times as much
/// as the copy.
const COPIED_BELOW: usize = 4 << 10;

/// One write to a subscription's QUIC stream, with its counts for credit, memory and metrics.
#[derive(Default)]
pub(super) struct Write {
    pub(super) chunks: Vec<Bytes>,
    /// Bytes of the chunks that were made for this write.
    pub(super) own_bytes: u64,
    /// The batches among the chunks. Other writes may hold them too.
    pub(super) shared: Batches,
    /// Bytes of the deliver frames, which use up credit.
    pub(super) deliver_bytes: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// When the first batch was stored. `None` for batches from the disk, whose age says nothing about latency.
    pub(super) oldest: Option<Nanos>,
    /// The offset after the last delivery.
    pub(super) next: Option<Offset>,
}

impl Write {
    /// Large batches are written as they lie in the ring, each after its head. Small ones are copied into one chunk. For each packet,
    /// QUIC searches the chunks from the first unacknowledged one on, so many small chunks would cost more than the copy.
    pub(super) fn of(deliveries: &mut Vec<Delivery>, source: Source) -> Self {
        let mut write = Self {
            chunks: Vec::with_capacity(2 * deliveries.len()),
            next: deliveries.last().and_then(|last| match last {
                Delivery::Batch { to, .. } => Some(*to),
                Delivery::Gap(gap) => gap.to,
            }),
            ..Self::default()
        };
        let mut joined = BytesMut::with_capacity(deliveries.iter().map(joined_bytes).sum());
        for delivery in deliveries.drain(..) {
            match delivery {
                // A control batch is sent as an empty range: subscribers would skip it, and it may hold the committed offsets of a
                // thousand other subscriptions.
                Delivery::Batch { from, to, batch } if batch.is_control() => {
                    let before = joined.len();
                    Deliver::encode_head(from, to, &Selection::All, 0, &mut joined);
                    write.deliver_bytes += (joined.len() - before) as u64;
                }
                Delivery::Batch { from, to, batch } => {
                    if source == Source::Ring {
                        write.oldest.get_or_insert_with(|| batch.append_time());
                    }
                    write.records += to.0 - from.0;
                    write.bytes += batch.len() as u64;
                    let before = joined.len();
                    Deliver::encode_head(from, to, &Selection::All, batch.len(), &mut joined);
                    write.deliver_bytes += (joined.len() - before + batch.len()) as u64;
                    if batch.len() < COPIED_BELOW {
                        joined.extend_from_slice(batch.bytes());
                    } else {
                        write.own_bytes += joined.len() as u64;
                        match source {
                            Source::Ring => write.shared.push((to, batch.len() as u64)),
                            Source::Log => write.own_bytes += batch.len() as u64,
                        }
                        write.chunks.push(joined.split().freeze());
                        write.chunks.push(batch.into_bytes());
                    }
                }
                Delivery::Gap(gap) => Frame::Gap(gap).encode(&mut joined),
            }
        }
        if !joined.is_empty() {
            write.own_bytes += joined.len() as u64;
            write.chunks.push(joined.freeze());
        }
        write
    }
}

/// About how many bytes a delivery adds to the chunks that are made for the write.
fn joined_bytes(delivery: &Delivery) -> usize {
    match delivery {
        Delivery::Batch { batch, .. } if batch.len() < COPIED_BELOW => HEAD_BYTES + batch.len(),
        Delivery::Batch { .. } | Delivery::Gap(_) => HEAD_BYTES,
    }
}
