//! A delivered batch, and the iteration over those of its records that belong to the delivery. It is pure, and allocates nothing
//! for a record.

use std::sync::Arc;

use bytes::Bytes;
use felix_wire::{
    Batch, Deliver, Headers, Nanos, Offset, PlainBatch, RecordCursor, Selection, ShardId, Unpack,
};

use crate::error::SubscribeError;
use crate::record::{Gap, Received, ReceivedHeaders};

/// What [`Subscription::next_batch`](crate::Subscription::next_batch) yields.
#[derive(Clone, Debug)]
pub enum BatchDelivery {
    /// Records.
    Batch(ReceivedBatch),
    /// Records that were not delivered.
    Gap(Gap),
}

/// Records that arrived in one batch. Clones share the bytes.
#[derive(Clone, Debug)]
pub struct ReceivedBatch {
    selection: SelectedRecords,
    /// Points to the first record that was not yet yielded individually.
    state: ReadState,
}

/// A batch, and the range of its offsets that belongs to the delivery.
#[derive(Clone, Debug)]
struct SelectedRecords {
    shard: ShardId,
    batch: PlainBatch,
    /// The batch as it was sent, if that was compressed. It is boxed so that plain batches stay small.
    compressed: Option<Box<Batch>>,
    base: Offset,
    /// Only the records from `from` up to `to` are delivered.
    from: Offset,
    to: Offset,
}

/// The state of an iteration over a batch.
#[derive(Clone, Debug)]
struct ReadState {
    records: RecordCursor,
    /// The ascending indexes of the selected records, and how many of them were passed; `None` if all are selected.
    selected: Option<(Arc<[u32]>, usize)>,
}

/// A delivered record that borrows from its batch. Use [`to_received`](Self::to_received) to keep it.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedRef<'a> {
    /// The shard it is in.
    pub shard: u32,
    /// Its offset in the shard.
    pub offset: u64,
    /// When it was created, by its publisher's clock.
    pub timestamp: Nanos,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: &'a [u8],
    /// Whether it is a tombstone, which deletes its key. A tombstone has no value, not even an empty one.
    pub deletes: bool,
    /// Its headers, in order.
    pub headers: Headers<'a>,
    batch: &'a Bytes,
}

impl ReceivedBatch {
    /// Wraps the batch of a deliver frame, and unpacks it if it is compressed.
    pub(crate) fn new(
        shard: ShardId,
        sent: Batch,
        deliver: &Deliver,
        unpack: Unpack,
    ) -> Result<Self, SubscribeError> {
        let (batch, compressed) = if sent.is_compressed() {
            let batch = unpack(&sent).map_err(SubscribeError::damaged)?;
            (batch, Some(Box::new(sent)))
        } else {
            (sent.into_plain().map_err(SubscribeError::damaged)?, None)
        };
        let selected = match &deliver.selection {
            Selection::All => None,
            some @ Selection::Some(_) => some.indices().map(Iterator::collect),
        };
        Ok(Self {
            state: ReadState {
                records: RecordCursor::new(&batch),
                selected: selected.map(|indices| (indices, 0)),
            },
            selection: SelectedRecords {
                shard,
                base: batch.base_offset(),
                from: deliver.from,
                to: deliver.to,
                batch,
                compressed,
            },
        })
    }

    /// Wraps a batch of which all records are delivered.
    pub(crate) fn whole(shard: ShardId, batch: PlainBatch) -> Self {
        Self {
            state: ReadState {
                records: RecordCursor::new(&batch),
                selected: None,
            },
            selection: SelectedRecords {
                shard,
                base: batch.base_offset(),
                from: batch.base_offset(),
                to: batch.next_offset(),
                batch,
                compressed: None,
            },
        }
    }

    /// The shard that its records are in.
    pub fn shard(&self) -> u32 {
        self.selection.shard.0
    }

    /// The whole batch as the broker has sent it, for backups. It may be compressed, and have records that do not belong to the delivery.
    #[doc(hidden)]
    pub fn stored(&self) -> &Batch {
        self.selection
            .compressed
            .as_deref()
            .unwrap_or(&self.selection.batch)
    }

    /// Its records in the order of their offsets. An error means that the batch is damaged, and is the last item.
    pub fn records(&self) -> impl Iterator<Item = Result<ReceivedRef<'_>, SubscribeError>> {
        let mut state = self.state.clone();
        std::iter::from_fn(move || self.selection.read(&mut state).transpose())
    }

    /// Whether all records of the batch belong to the delivery, and none was yielded yet. A batch has at least one.
    pub(crate) fn is_whole(&self) -> bool {
        let state = &self.state;
        let range = &self.selection;
        state.selected.is_none()
            && state.records.index() == 0
            && range.from <= range.base
            && range.to >= range.batch.next_offset()
    }

    /// Returns the next record as an owned value, and advances past it.
    pub(crate) fn take(&mut self) -> Result<Option<Received>, SubscribeError> {
        let record = self.selection.read(&mut self.state)?;
        Ok(record.map(|record| record.to_received()))
    }
}

impl SelectedRecords {
    fn read(&self, state: &mut ReadState) -> Result<Option<ReceivedRef<'_>>, SubscribeError> {
        loop {
            let index = state.records.index();
            let Some(record) = state.records.next(&self.batch) else {
                return Ok(None);
            };
            let record = record.map_err(SubscribeError::damaged)?;
            let offset = record.offset(self.base);
            // Call this for every record, because the selection also has to advance over records outside of the range.
            let selected = state.selects(index);
            if selected && offset >= self.from && offset < self.to {
                return Ok(Some(ReceivedRef {
                    shard: self.shard.0,
                    offset: offset.0,
                    timestamp: record.timestamp,
                    key: record.key,
                    value: record.value,
                    deletes: record.deletes,
                    headers: record.headers,
                    batch: self.batch.bytes(),
                }));
            }
        }
    }
}

impl ReadState {
    /// Whether the record with this index is selected. It must be called with ascending indexes.
    fn selects(&mut self, index: u32) -> bool {
        let Some((indices, passed)) = &mut self.selected else {
            return true;
        };
        let selects = indices.get(*passed) == Some(&index);
        *passed += usize::from(selects);
        selects
    }
}

impl ReceivedRef<'_> {
    /// Converts to an owned record, whose fields are slices of the batch. That keeps the batch in memory, and for a batch below 4
    /// KiB up to 64 KiB of others. For data that is kept for long, use [`Bytes::copy_from_slice`], which keeps nothing else.
    pub fn to_received(&self) -> Received {
        let batch = self.batch;
        let headers = self.headers;
        Received {
            shard: self.shard,
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.map(|key| batch.slice_ref(key)),
            value: batch.slice_ref(self.value),
            deletes: self.deletes,
            headers: ReceivedHeaders::new(headers.len(), batch.slice_ref(headers.encoded())),
        }
    }
}
