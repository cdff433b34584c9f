//! Encodes records into a batch, directly in the buffer that is sent.

use alloc::boxed::Box;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{MAX_VARINT_BYTES, put_varint, varint_len, write_varint, zigzag};
use crate::compressed::{Codec, may_compress};
use crate::condition::{Version, have_one_key};
use crate::frame::{FRAME_HEAD_LEN, Frame, FrameHead, FrameKind};
use crate::header::{BatchHeader, HEADER_LEN, Origin, decode_header, has_id, write_header};
use crate::ids::Nanos;
use crate::limits::{
    MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_HEADER_NAME_BYTES, MAX_KEY_BYTES, MAX_RECORD_HEADERS,
};
use crate::record::{DELETES, HAS_HEADERS, HAS_KEY, Header, LENGTH_SHIFT, Records};

/// Bytes before the records in the buffer: the publish frame's head and the batch's header.
const PREFIX_LEN: usize = FRAME_HEAD_LEN + HEADER_LEN;

/// An open batch. Records are encoded straight into the buffer that is sent, after space that is reserved for the frame's head and
/// the batch's header. A record that is refused does not change the batch.
#[derive(Debug)]
pub struct BatchBuilder {
    buffer: BytesMut,
    /// Maximum length of the batch in bytes, header included.
    limit: usize,
    records: u32,
    first_timestamp: Nanos,
    max_timestamp: Nanos,
    has_id: bool,
    condition: Option<Box<Version>>,
}

/// Why a record was not added to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PushError {
    /// This batch is full, or the record's time lies more than 292 years from that of the batch's first record. The next batch may
    /// accept it.
    #[error("the batch is full")]
    Full,
    /// It fits no batch: it alone is larger than the batch limit.
    #[error("the record needs {bytes} bytes, a batch takes {limit}")]
    TooLarge {
        /// What the record needs in bytes.
        bytes: usize,
        /// Maximum bytes of records in a batch.
        limit: usize,
    },
    /// Its key is too long.
    #[error("a key has at most {MAX_KEY_BYTES} bytes")]
    Key,
    /// It has too many headers.
    #[error("a record has at most {MAX_RECORD_HEADERS} headers")]
    HeaderCount,
    /// A header's name is empty or too long.
    #[error("a header's name has 1 to {MAX_HEADER_NAME_BYTES} bytes")]
    HeaderName,
}

impl BatchBuilder {
    /// An open batch of at most `limit` bytes, header included (never more than [`MAX_BATCH_BYTES`]), in a buffer of
    /// the caller's, whose contents are dropped.
    pub fn new(mut buffer: BytesMut, limit: usize) -> Self {
        buffer.clear();
        buffer.put_bytes(0, PREFIX_LEN);
        let limit = limit.clamp(HEADER_LEN, MAX_BATCH_BYTES);
        Self {
            buffer,
            limit,
            records: 0,
            first_timestamp: Nanos(0),
            max_timestamp: Nanos(0),
            has_id: false,
            condition: None,
        }
    }

    /// Appends a record and returns its index in the batch. `headers` is walked twice: once to check and measure.
    pub fn push<'a>(
        &mut self,
        timestamp: Nanos,
        key: Option<&[u8]>,
        headers: impl ExactSizeIterator<Item = Header<'a>> + Clone,
        value: &[u8],
    ) -> Result<u32, PushError> {
        self.put_record(timestamp, key, headers, Some(value))
    }

    /// Appends a record without a value, which deletes its key, and returns its index in the batch.
    pub fn push_deletion<'a>(
        &mut self,
        timestamp: Nanos,
        key: &[u8],
        headers: impl ExactSizeIterator<Item = Header<'a>> + Clone,
    ) -> Result<u32, PushError> {
        self.put_record(timestamp, Some(key), headers, None)
    }

    fn put_record<'a>(
        &mut self,
        timestamp: Nanos,
        key: Option<&[u8]>,
        headers: impl ExactSizeIterator<Item = Header<'a>> + Clone,
        value: Option<&[u8]>,
    ) -> Result<u32, PushError> {
        let deletes = if value.is_none() { DELETES } else { 0 };
        let value = value.unwrap_or_default();
        let first = if self.records == 0 {
            timestamp
        } else {
            self.first_timestamp
        };
        // A difference that does not fit would make the broker refuse the whole batch. The first record's difference is 0.
        let difference = timestamp.0.checked_signed_diff(first.0).ok_or(PushError::Full)?;
        let mut head = Head::new();
        head.put(zigzag(difference));
        let bits = if key.is_some() { HAS_KEY } else { 0 } | if headers.len() > 0 { HAS_HEADERS } else { 0 };
        head.put((value.len() as u64) << LENGTH_SHIFT | bits | deletes);

        let extras = if bits == 0 {
            0
        } else {
            measure_extras(key, headers.clone())?
        };
        self.check_room(head.len + extras + value.len())?;

        // The buffer grows at most once for a record, and not at all if the caller's buffer is large enough.
        self.buffer.reserve(head.len + extras + value.len());
        self.buffer.put_slice(head.bytes());
        if bits != 0 {
            self.put_extras(key, headers);
        }
        self.buffer.put_slice(value);
        self.first_timestamp = first;
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.records += 1;
        Ok(self.records - 1)
    }

    /// Asks the shard to store the batch only if it does not know its id. The batch has to be one record, whose first header is
    /// [`ID_HEADER`](crate::ID_HEADER).
    pub const fn announce_id(&mut self) {
        self.has_id = true;
    }

    /// Asks the shard to store the batch only if its key is unchanged since `version`. Call it after the last record. It returns false,
    /// and does nothing, unless the batch has no id and all its records have the same key.
    #[must_use]
    pub fn set_condition(&mut self, version: Version) -> bool {
        let header = self.header(Origin::default()).filter(|header| !header.has_id);
        let records = &self.buffer[PREFIX_LEN..];
        let is_allowed = header.is_some_and(|header| have_one_key(Records::new(&header, records)));
        if is_allowed {
            self.condition = Some(Box::new(version));
        }
        is_allowed
    }

    /// Whether [`Self::set_condition`] has succeeded.
    const fn has_condition(&self) -> bool {
        self.condition.is_some()
    }

    /// How many records there are.
    pub const fn records(&self) -> u32 {
        self.records
    }

    /// Whether there is no record yet.
    pub const fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Length of the batch in bytes so far, header included.
    pub fn len(&self) -> usize {
        self.buffer.len() - FRAME_HEAD_LEN
    }

    /// The encoded records, if the batch may be compressed; see [`Codec`].
    pub fn compressible_records(&self) -> Option<&[u8]> {
        let records = &self.buffer[PREFIX_LEN..];
        let is_allowed = !self.has_condition() && may_compress(&self.header(Origin::default())?, records);
        is_allowed.then_some(records)
    }

    /// Closes the batch: header and checksum are written, the bytes never change again. An empty batch yields `None`.
    pub fn seal(self, origin: Origin) -> Option<SealedBatch> {
        let header = self.header(origin)?;
        Some(self.close(&header))
    }

    /// Like [`Self::seal`], but `payload` replaces the records. It has to be shorter than [`Self::compressible_records`], and unpack
    /// to them, or brokers refuse the batch.
    pub fn seal_compressed(mut self, origin: Origin, codec: Codec, payload: &[u8]) -> Option<SealedBatch> {
        let header = BatchHeader {
            codec,
            ..self.header(origin)?
        };
        self.buffer.truncate(PREFIX_LEN);
        self.buffer.put_slice(payload);
        Some(self.close(&header))
    }

    /// The header of the plain batch; `None` while it is empty.
    fn header(&self, origin: Origin) -> Option<BatchHeader> {
        Some(BatchHeader {
            codec: Codec::None,
            control: false,
            dense: true,
            has_id: self.has_id,
            record_count: self.records,
            last_offset_delta: self.records.checked_sub(1)?,
            uncompressed_len: (self.buffer.len() - PREFIX_LEN) as u32,
            first_timestamp: self.first_timestamp,
            max_timestamp: self.max_timestamp,
            origin,
        })
    }

    fn close(self, header: &BatchHeader) -> SealedBatch {
        let mut buffer = self.buffer;
        let head = FrameHead {
            kind: FrameKind::Publish,
            length: (buffer.len() - FRAME_HEAD_LEN) as u32,
        };
        buffer[..FRAME_HEAD_LEN].copy_from_slice(&head.to_bytes());
        write_header(&mut buffer[FRAME_HEAD_LEN..], header);
        SealedBatch {
            frame: buffer.freeze(),
            origin: header.origin,
            records: header.record_count,
            condition: self.condition,
        }
    }

    #[inline]
    fn check_room(&self, bytes: usize) -> Result<(), PushError> {
        let limit = self.limit - HEADER_LEN;
        if bytes > limit {
            return Err(PushError::TooLarge { bytes, limit });
        }
        if self.records == MAX_BATCH_RECORDS || self.len() + bytes > self.limit {
            return Err(PushError::Full);
        }
        Ok(())
    }

    fn put_extras<'a>(&mut self, key: Option<&[u8]>, headers: impl ExactSizeIterator<Item = Header<'a>>) {
        if let Some(key) = key {
            self.put_varint(key.len());
            self.buffer.put_slice(key);
        }
        if headers.len() > 0 {
            self.put_varint(headers.len());
        }
        for header in headers {
            self.put_varint(header.name.len());
            self.buffer.put_slice(header.name.as_bytes());
            self.put_varint(header.value.len());
            self.buffer.put_slice(header.value);
        }
    }

    fn put_varint(&mut self, number: usize) {
        put_varint(&mut self.buffer, number as u64);
    }
}

/// The numbers in front of a record, put together on the stack so that they are copied at once.
struct Head {
    bytes: [u8; 2 * MAX_VARINT_BYTES],
    len: usize,
}

impl Head {
    const fn new() -> Self {
        Self {
            bytes: [0; 2 * MAX_VARINT_BYTES],
            len: 0,
        }
    }

    fn put(&mut self, number: u64) {
        self.len += write_varint(&mut self.bytes[self.len..], number);
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// The encoded size of key and headers in bytes, or why they are refused.
pub fn measure_extras<'a>(
    key: Option<&[u8]>,
    headers: impl ExactSizeIterator<Item = Header<'a>>,
) -> Result<usize, PushError> {
    let prefixed = |bytes: &[u8]| varint_len(bytes.len() as u64) + bytes.len();
    if key.is_some_and(|key| key.len() > MAX_KEY_BYTES) {
        return Err(PushError::Key);
    }
    if headers.len() > MAX_RECORD_HEADERS {
        return Err(PushError::HeaderCount);
    }
    let mut bytes = key.map_or(0, prefixed) + usize::from(headers.len() > 0);
    for header in headers {
        if header.name.is_empty() || header.name.len() > MAX_HEADER_NAME_BYTES {
            return Err(PushError::HeaderName);
        }
        bytes += prefixed(header.name.as_bytes()) + prefixed(header.value);
    }
    Ok(bytes)
}

/// A closed batch inside its publish frame. Sending it again is sending the same bytes. Cloning shares them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedBatch {
    frame: Bytes,
    origin: Origin,
    records: u32,
    condition: Option<Box<Version>>,
}

impl SealedBatch {
    /// A copy of the batch with another origin. The bytes that were sent with the former origin do not change.
    #[must_use]
    pub fn with_origin(&self, origin: Origin) -> Self {
        let mut frame = BytesMut::from(&self.frame[..]);
        let batch = &mut frame[FRAME_HEAD_LEN..];
        let header = BatchHeader {
            origin,
            ..decode_header(batch)
        };
        write_header(batch, &header);
        Self {
            frame: frame.freeze(),
            origin,
            records: self.records,
            condition: self.condition.clone(),
        }
    }

    /// The whole publish frame, head and batch.
    pub const fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// All that has to be sent for it: the frame of its condition if it has one, and the publish frame.
    #[inline]
    pub fn to_send(&self) -> Bytes {
        let Some(version) = self.condition() else {
            return self.frame.clone();
        };
        let mut frames = BytesMut::new();
        Frame::Condition(version).encode(&mut frames);
        frames.extend_from_slice(&self.frame);
        frames.freeze()
    }

    /// See [`BatchBuilder::set_condition`].
    pub fn condition(&self) -> Option<Version> {
        self.condition.as_deref().copied()
    }

    /// The batch alone.
    pub fn batch(&self) -> Bytes {
        self.frame.slice(FRAME_HEAD_LEN..)
    }

    /// The producer's part of the batch's header.
    #[inline]
    pub fn header(&self) -> BatchHeader {
        decode_header(&self.frame[FRAME_HEAD_LEN..])
    }

    /// Whether it announces an id.
    pub fn has_id(&self) -> bool {
        has_id(&self.frame[FRAME_HEAD_LEN..])
    }

    /// The producer, its epoch, and the sequence number of the first record.
    pub const fn origin(&self) -> Origin {
        self.origin
    }

    /// How many records it holds.
    pub const fn records(&self) -> u32 {
        self.records
    }
}
