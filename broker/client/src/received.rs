//! A delivered batch, and the walk over those of its records that are meant. Pure; nothing is allocated for a record.

use std::sync::Arc;

use bytes::Bytes;
use felix_wire::{Batch, Deliver, Headers, Nanos, Offset, RecordCursor, Selection, ShardId};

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

/// Records that came in one piece. Cloning shares their bytes.
#[derive(Clone, Debug)]
pub struct ReceivedBatch {
    selection: SelectedRecords,
    /// Before the first record that was not taken by itself.
    state: ReadState,
}

/// A batch and which of its records are meant.
#[derive(Clone, Debug)]
struct SelectedRecords {
    shard: ShardId,
    batch: Batch,
    base: Offset,
    /// Only those of these offsets.
    from: Offset,
    to: Offset,
}

/// How far a walk has come.
#[derive(Clone, Debug)]
struct ReadState {
    records: RecordCursor,
    /// Rising indices of the records that are meant, and how many of these are passed; `None` for all.
    selected: Option<(Arc<[u32]>, usize)>,
}

/// A delivered record that borrows from the batch it came in. [`to_received`](Self::to_received) is for keeping.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedRef<'a> {
    /// The shard it is in.
    pub shard: u32,
    /// Its place there.
    pub offset: u64,
    /// When it was made, by its publisher's clock.
    pub timestamp: Nanos,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: &'a [u8],
    /// It has no value, not even an empty one: it says that its key is deleted.
    pub deletes: bool,
    /// Its headers, in order.
    pub headers: Headers<'a>,
    batch: &'a Bytes,
}

impl ReceivedBatch {
    /// The records of a frame.
    pub(crate) fn new(shard: ShardId, batch: Batch, deliver: &Deliver) -> Self {
        let selected = match &deliver.selection {
            Selection::All => None,
            some @ Selection::Some(_) => some.indices().map(Iterator::collect),
        };
        Self {
            state: ReadState {
                records: RecordCursor::new(&batch.header()),
                selected: selected.map(|indices| (indices, 0)),
            },
            selection: SelectedRecords {
                shard,
                base: batch.base_offset(),
                from: deliver.from,
                to: deliver.to,
                batch,
            },
        }
    }

    /// The shard that its records are in.
    pub fn shard(&self) -> u32 {
        self.selection.shard.0
    }

    /// Its records in the order of their offsets. An error means that the batch is damaged, and is the last that comes.
    pub fn records(&self) -> impl Iterator<Item = Result<ReceivedRef<'_>, SubscribeError>> {
        let mut state = self.state.clone();
        std::iter::from_fn(move || self.selection.read(&mut state).transpose())
    }

    /// Takes the next record out, for keeping.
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
            // Asked for each record: those outside of the range are passed as well.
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
    /// Whether the record of this index is meant. Indices rise, so each is looked for once.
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
    /// The record for keeping: slices of its batch, which is kept with it, and with a batch below 4 KiB up to 64 KiB of
    /// others. Of what is kept for long, [`Bytes::copy_from_slice`] keeps nothing else.
    pub fn to_received(&self) -> Received {
        let (batch, headers) = (self.batch, self.headers);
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
