//! The record batch in its two states. An [`IncomingBatch`] is validated and waits for the leader's stamp, the part of the header
//! with offset, term and append time. A [`Batch`] is stamped, immutable and shared.

use bytes::{Bytes, BytesMut};

use crate::builder::BatchBuilder;
use crate::deliver_at::needed_until;
use crate::error::ErrorCode;
use crate::header::{
    BATCH_VERSION, BatchHeader, HEADER_LEN, Origin, Stamp, append_time, attributes, base_offset,
    check_payload, check_stamp, decode_header, decode_stamp, has_id, id_window, is_control,
    last_offset_delta, read_header, record_count, write_header, write_stamp,
};
use crate::ids::{Nanos, Offset};
use crate::limits::{MAX_BATCH_BYTES, MAX_ID_BYTES};
use crate::record::{Header, Record, RecordCursor, RecordError, Records, record_fits};
use crate::record_id::{ID_HEADER, IdHash, IdWindow, find_id};

/// The key of the record of an [`IncomingBatch::skip`].
const SKIP_KEY: &[u8] = b"skip";

/// A batch from a producer: checked, not yet stamped.
#[derive(Clone, Debug)]
pub struct IncomingBatch {
    bytes: BytesMut,
    header: BatchHeader,
    /// False if the check has found no record with headers.
    may_have_headers: bool,
}

impl IncomingBatch {
    /// Validates all that a broker guarantees to readers: header, lengths, payload checksum, and that each record can be decoded
    /// and has at most `max_record_bytes` (see [`record_fits`]). A producer's batch has to be dense.
    pub fn check(bytes: BytesMut, max_record_bytes: usize) -> Result<Self, BatchError> {
        Self::check_with(bytes, max_record_bytes, false)
    }

    /// The same for a batch from the backup of a compacted stream, which may be sparse.
    pub fn check_compacted(bytes: BytesMut) -> Result<Self, BatchError> {
        Self::check_with(bytes, MAX_BATCH_BYTES, true)
    }

    #[inline]
    fn check_with(bytes: BytesMut, max_record_bytes: usize, may_be_sparse: bool) -> Result<Self, BatchError> {
        let header = read_header(&bytes)?;
        if header.control || !(header.dense || may_be_sparse) {
            return Err(BatchError::Attributes(attributes(&bytes)));
        }
        check_payload(&bytes)?;
        let may_have_headers = check_records(&bytes, &header, max_record_bytes)?;
        if header.has_id && find_id(&header, &bytes[HEADER_LEN..]).is_none() {
            return Err(BatchError::Id);
        }
        Ok(Self {
            bytes,
            header,
            may_have_headers,
        })
    }

    fn unchecked(bytes: BytesMut, header: BatchHeader) -> Self {
        Self {
            bytes,
            header,
            may_have_headers: true,
        }
    }

    /// Accepts a batch whose records and payload checksum were validated elsewhere: only the header is checked.
    pub fn trust(bytes: BytesMut) -> Result<Self, BatchError> {
        let header = read_header(&bytes)?;
        Ok(Self::unchecked(bytes, header))
    }

    /// A control batch of one record, which no producer has sent. `None` if the record fits no batch.
    pub fn control(now: Nanos, key: &[u8], value: &[u8]) -> Option<Self> {
        Self::control_records(now, [(key, value)])
    }

    /// A control batch with one record for each key and value. `None` if there are none, or if they do not fit into a batch.
    pub fn control_records<'a>(
        now: Nanos,
        records: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Option<Self> {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        for (key, value) in records {
            builder.push(now, Some(key), core::iter::empty(), value).ok()?;
        }
        Self::seal_control(builder)
    }

    /// Like [`Self::control`], for a record with headers. Releases that do not know a header ignore it.
    pub fn control_with_headers(
        now: Nanos,
        key: &[u8],
        headers: &[Header<'_>],
        value: &[u8],
    ) -> Option<Self> {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        builder
            .push(now, Some(key), headers.iter().copied(), value)
            .ok()?;
        Self::seal_control(builder)
    }

    fn seal_control(builder: BatchBuilder) -> Option<Self> {
        let mut bytes = BytesMut::from(&builder.seal(Origin::default())?.batch()[..]);
        let header = BatchHeader {
            control: true,
            ..decode_header(&bytes)
        };
        write_header(&mut bytes, &header);
        Some(Self::unchecked(bytes, header))
    }

    /// A control batch that takes as many offsets as a batch can. It stands for records that may have had them and are lost.
    pub fn loss(now: Nanos, value: &[u8]) -> Option<Self> {
        Self::loss_of(u32::MAX, now, value)
    }

    /// The same for `last_offset_delta` + 1 offsets. Releases before 0.4.0 take a shorter loss for an ordinary control batch.
    pub fn loss_of(last_offset_delta: u32, now: Nanos, value: &[u8]) -> Option<Self> {
        Self::sparse_control(last_offset_delta, now, b"lost", value)
    }

    /// A control batch that takes `last_offset_delta` + 1 offsets whose records were compacted away. It is no loss. Only the logs of
    /// compacted streams may have it, which releases before 0.4.0 do not open.
    pub fn skip(last_offset_delta: u32, now: Nanos) -> Option<Self> {
        Self::sparse_control(last_offset_delta, now, SKIP_KEY, b"")
    }

    fn sparse_control(last_offset_delta: u32, now: Nanos, key: &[u8], value: &[u8]) -> Option<Self> {
        let dense = Self::control(now, key, value)?;
        let mut bytes = BytesMut::zeroed(HEADER_LEN + 1);
        // The zero after the header is the record's offset delta.
        bytes.extend_from_slice(&dense.bytes[HEADER_LEN..]);
        let header = BatchHeader {
            dense: false,
            last_offset_delta,
            uncompressed_len: dense.header.uncompressed_len + 1,
            ..dense.header
        };
        (bytes.len() <= MAX_BATCH_BYTES).then(|| {
            write_header(&mut bytes, &header);
            Self::unchecked(bytes, header)
        })
    }

    /// The producer's part of the header.
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Length in bytes, header included.
    #[expect(
        clippy::len_without_is_empty,
        reason = "a batch has its header, so it is never empty"
    )]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The id of its record, if it announces one.
    #[inline]
    pub fn id(&self) -> Option<IdHash> {
        self.header.has_id.then(|| hash_id(&self.bytes))?
    }

    /// Whether any record has a key. This walks over the records.
    pub fn has_keys(&self) -> bool {
        self.records().any(|record| record.key.is_some())
    }

    /// Whether any record has no key. This walks over the records.
    pub fn lacks_a_key(&self) -> bool {
        self.records().any(|record| record.key.is_none())
    }

    /// Whether each record deletes its key. This stops at the first one that does not.
    pub fn only_deletes(&self) -> bool {
        self.records().all(|record| record.deletes)
    }

    /// The latest [`needed_until`] of its records. This walks over them, unless [`Self::check`] has found no headers.
    #[inline]
    pub fn needed_until(&self) -> Option<Nanos> {
        if !self.may_have_headers {
            return None;
        }
        let times = self.records().filter_map(|record| needed_until(record.headers));
        times.max()
    }

    fn records(&self) -> impl Iterator<Item = Record<'_>> {
        let mut cursor = RecordCursor::new(&self.header);
        core::iter::from_fn(move || cursor.read(&self.bytes[HEADER_LEN..])?.ok())
    }

    /// The key of the first record, if it is a control batch.
    pub fn control_key(&self) -> Option<&[u8]> {
        control_key(&self.bytes)
    }

    /// Writes the leader's part of the header, with the batch's offset. The producer's part and the records do not change.
    pub fn stamp(mut self, stamp: &Stamp) -> Batch {
        write_stamp(&mut self.bytes, stamp);
        Batch {
            bytes: self.bytes.freeze(),
        }
    }
}

/// A stamped batch. Cloning shares the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    bytes: Bytes,
}

impl Batch {
    /// Checks the header, both checksums, and the records' bounds as far as the header gives them.
    pub fn check(bytes: Bytes) -> Result<Self, BatchError> {
        read_header(&bytes)?;
        check_payload(&bytes)?;
        check_stamp(&bytes)?;
        Ok(Self { bytes })
    }

    /// Writes both parts of the header in front of well-formed records. `bytes` begins with [`HEADER_LEN`] reserved bytes.
    pub(crate) fn with_header(mut bytes: BytesMut, header: &BatchHeader, stamp: &Stamp) -> Self {
        write_header(&mut bytes, header);
        write_stamp(&mut bytes, stamp);
        Self {
            bytes: bytes.freeze(),
        }
    }

    /// The bytes as they travel and are stored.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The bytes as they travel and are stored.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Length in bytes, header included.
    #[expect(
        clippy::len_without_is_empty,
        reason = "a batch has its header, so it is never empty"
    )]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The producer's part of the header.
    #[inline]
    pub fn header(&self) -> BatchHeader {
        decode_header(&self.bytes)
    }

    /// The leader's part of the header.
    pub fn stamp(&self) -> Stamp {
        decode_stamp(&self.bytes)
    }

    /// The offset of the first record.
    #[inline]
    pub fn base_offset(&self) -> Offset {
        base_offset(&self.bytes)
    }

    /// The offset after the last one that the batch takes.
    #[inline]
    pub fn next_offset(&self) -> Offset {
        self.base_offset()
            .plus(u64::from(last_offset_delta(&self.bytes)) + 1)
    }

    /// When the leader appended the batch.
    pub fn append_time(&self) -> Nanos {
        append_time(&self.bytes)
    }

    /// How many records there are.
    #[inline]
    pub fn record_count(&self) -> u32 {
        record_count(&self.bytes)
    }

    /// Whether the records are the broker's own, not for subscribers.
    #[inline]
    pub fn is_control(&self) -> bool {
        is_control(&self.bytes)
    }

    /// Whether it was made by [`IncomingBatch::loss_of`]. All other control batches are dense, or an [`IncomingBatch::skip`].
    pub fn is_loss(&self) -> bool {
        self.is_control() && !self.header().dense && self.control_key() != Some(SKIP_KEY)
    }

    /// The key of the first record, if it is a control batch.
    pub fn control_key(&self) -> Option<&[u8]> {
        control_key(&self.bytes)
    }

    /// The id of its record, if it announces one.
    #[inline]
    pub fn id(&self) -> Option<IdHash> {
        has_id(&self.bytes).then(|| hash_id(&self.bytes))?
    }

    /// See [`Stamp::id_window`].
    #[inline]
    pub fn id_window(&self) -> IdWindow {
        id_window(&self.bytes)
    }

    /// The records, borrowed from the batch. Nothing is allocated.
    pub fn records(&self) -> Records<'_> {
        Records::new(self)
    }

    /// Whether each record deletes its key. This stops at the first one that does not.
    pub fn only_deletes(&self) -> bool {
        self.records()
            .all(|record| record.is_ok_and(|record| record.deletes))
    }

    /// The bytes of the records.
    pub(crate) fn payload(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..]
    }
}

fn control_key(bytes: &[u8]) -> Option<&[u8]> {
    let header = is_control(bytes).then(|| decode_header(bytes))?;
    RecordCursor::new(&header).read(&bytes[HEADER_LEN..])?.ok()?.key
}

fn hash_id(bytes: &[u8]) -> Option<IdHash> {
    find_id(&decode_header(bytes), &bytes[HEADER_LEN..]).map(IdHash::of)
}

/// Returns whether any record has headers.
fn check_records(bytes: &[u8], header: &BatchHeader, max_record_bytes: usize) -> Result<bool, BatchError> {
    let mut has_headers = false;
    let payload = &bytes[HEADER_LEN..];
    let mut cursor = RecordCursor::new(header);
    loop {
        let index = cursor.index();
        let Some(record) = cursor.read(payload) else { break };
        let record = record.map_err(|error| BatchError::Record { index, error })?;
        if !record_fits(record.size(), record.headers, max_record_bytes) {
            let error = RecordError::TooLarge {
                limit: max_record_bytes,
            };
            return Err(BatchError::Record { index, error });
        }
        if record.timestamp > header.max_timestamp {
            return Err(BatchError::Count);
        }
        has_headers |= record.headers.len() > 0;
    }
    if cursor.is_at_end_of(payload) {
        Ok(has_headers)
    } else {
        Err(BatchError::Length)
    }
}

/// Why bytes are not a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes do not begin as a batch does.
    #[error("not a batch: the first four bytes are not its mark")]
    Magic,
    /// The format's version is not supported.
    #[error("batch version {0} is not spoken here, only {BATCH_VERSION}")]
    Version(u8),
    /// The attributes hold bits that must be understood and are not.
    #[error("batch attributes {0:#06x} hold bits that must be understood and are not")]
    Attributes(u16),
    /// The codec is unknown.
    #[error("codec {0} is not known")]
    Codec(u8),
    /// The length is not what the header says, or beyond the limits.
    #[error("the batch's length does not agree with its header, or is beyond the limit")]
    Length,
    /// The counts contradict each other or the limits.
    #[error("the batch's counts contradict each other or the limits")]
    Count,
    /// The payload checksum does not match: the bytes were damaged.
    #[error("the batch's payload checksum does not match")]
    PayloadChecksum,
    /// The header checksum does not match, or the batch has no stamp.
    #[error("the batch's header checksum does not match")]
    HeaderChecksum,
    /// The batch announces an id and has none.
    #[error(
        "a batch with an id must be one record whose first header is {ID_HEADER}, of 1 to {MAX_ID_BYTES} bytes"
    )]
    Id,
    /// A record is malformed.
    #[error("record {index} of the batch: {error}")]
    Record {
        /// Which record, from 0.
        index: u32,
        /// What is wrong with it.
        error: RecordError,
    },
}

impl BatchError {
    /// The error code for the publisher.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Codec(_) => ErrorCode::UnsupportedCodec,
            Self::Record {
                error: RecordError::TooLarge { .. },
                ..
            } => ErrorCode::RecordTooLarge,
            Self::Magic
            | Self::Version(_)
            | Self::Attributes(_)
            | Self::Length
            | Self::Count
            | Self::PayloadChecksum
            | Self::HeaderChecksum
            | Self::Id
            | Self::Record { .. } => ErrorCode::InvalidBatch,
        }
    }
}
