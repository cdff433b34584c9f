//! Packs records that have their offsets already into a sparse batch, as compaction does.

use bytes::{BufMut, BytesMut};

use crate::batch::Batch;
use crate::codec::{MAX_VARINT_BYTES, put_varint, zigzag};
use crate::header::{BatchHeader, HEADER_LEN, Stamp};
use crate::ids::{Nanos, Offset};
use crate::limits::{MAX_BATCH_BYTES, MAX_BATCH_RECORDS};
use crate::record::{DELETES, HAS_HEADERS, HAS_KEY, LENGTH_SHIFT, Record};

/// Every timestamp is within a signed 64-bit difference of this one.
const MIDDLE_TIMESTAMP: Nanos = Nanos(1 << 63);

/// An open batch in which not every offset has a record. It has no producer.
#[derive(Clone, Debug)]
pub struct SparseBuilder {
    bytes: BytesMut,
    base: Offset,
    end: Offset,
    records: u32,
    /// The records' timestamps are stored as differences from this one.
    first_timestamp: Option<Nanos>,
    max_timestamp: Nanos,
}

impl SparseBuilder {
    /// An empty batch that begins at `base`.
    pub fn new(base: Offset) -> Self {
        Self {
            bytes: BytesMut::zeroed(HEADER_LEN),
            base,
            end: base,
            records: 0,
            first_timestamp: None,
            max_timestamp: Nanos(0),
        }
    }

    /// Appends a record whose offset is at least [`Self::end`]. Returns false, and changes nothing, if this batch cannot take it: it
    /// is full, or the record's offset or time is too far from those of the first.
    #[must_use]
    pub fn push(&mut self, offset: Offset, record: &Record<'_>) -> bool {
        let first = self.first_timestamp.unwrap_or(record.timestamp);
        let key = record.key.unwrap_or_default();
        let headers = record.headers.encoded();
        let most = 5 * MAX_VARINT_BYTES + key.len() + headers.len() + record.value.len();
        let Ok(delta) = u32::try_from(offset.0.wrapping_sub(self.base.0)) else {
            return false;
        };
        let Some(difference) = record.timestamp.0.checked_signed_diff(first.0) else {
            return false;
        };
        if offset < self.end || self.records == MAX_BATCH_RECORDS || self.bytes.len() + most > MAX_BATCH_BYTES
        {
            return false;
        }
        let bit = |is_set, bit| if is_set { bit } else { 0 };
        let bits = bit(record.key.is_some(), HAS_KEY)
            | bit(record.headers.len() > 0, HAS_HEADERS)
            | bit(record.deletes, DELETES);
        let out = &mut self.bytes;
        out.reserve(most);
        put_varint(out, delta.into());
        put_varint(out, zigzag(difference));
        put_varint(out, (record.value.len() as u64) << LENGTH_SHIFT | bits);
        if record.key.is_some() {
            put_varint(out, key.len() as u64);
            out.put_slice(key);
        }
        if record.headers.len() > 0 {
            put_varint(out, record.headers.len() as u64);
            out.put_slice(headers);
        }
        out.put_slice(record.value);
        self.first_timestamp = Some(first);
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        self.end = offset.plus(1);
        self.records += 1;
        true
    }

    /// A copy of this batch with a record that [`Self::push`] has refused because of its time. The copy takes records of any time, but
    /// each is up to nine bytes longer. `None` if it cannot take this record either.
    pub fn with_distant_record(&self, offset: Offset, record: &Record<'_>) -> Option<Self> {
        let sealed = self.clone().seal(self.end, &Stamp::default())?;
        let mut copy = Self::new(self.base);
        copy.first_timestamp = Some(MIDDLE_TIMESTAMP);
        copy.max_timestamp = MIDDLE_TIMESTAMP;
        let mut records = sealed.try_records().ok()?.flatten();
        let has_former = records.all(|former| copy.push(former.offset(self.base), &former));
        (has_former && copy.push(offset, record)).then_some(copy)
    }

    /// The offset after the last record.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// Length of the batch in bytes so far, header included.
    #[expect(
        clippy::len_without_is_empty,
        reason = "a batch has its header, so it is never empty"
    )]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Closes the batch, which takes the offsets below `end`. It gets `stamp`, but keeps its base offset. `None` if it has no record,
    /// if one lies at `end` or later, or if it would take more than 2³² offsets.
    pub fn seal(self, end: Offset, stamp: &Stamp) -> Option<Batch> {
        if self.records == 0 || end < self.end {
            return None;
        }
        let header = BatchHeader {
            record_count: self.records,
            last_offset_delta: u32::try_from(self.base.distance_to(end) - 1).ok()?,
            uncompressed_len: (self.bytes.len() - HEADER_LEN) as u32,
            first_timestamp: self.first_timestamp.unwrap_or_default(),
            max_timestamp: self.max_timestamp,
            ..BatchHeader::default()
        };
        let stamp = Stamp {
            base_offset: self.base,
            ..*stamp
        };
        Some(Batch::with_header(self.bytes, &header, &stamp))
    }
}
