//! The record batch in its two states. An [`IncomingBatch`] is validated and waits for the leader's stamp, the part of the header
//! with offset, term and append time. A [`Batch`] is stamped, immutable and shared.

use alloc::boxed::Box;

use bytes::{Bytes, BytesMut};

use crate::batch_error::BatchError;
use crate::builder::BatchBuilder;
use crate::compressed::{Codec, assemble};
use crate::condition::{Condition, Version, have_one_key};
use crate::deliver_at::needed_until;
use crate::header::{
    BatchHeader, HEADER_LEN, Origin, Stamp, append_time, attributes, base_offset, check_payload, check_stamp,
    codec, decode_header, decode_stamp, has_id, id_window, is_control, is_transactional, last_offset_delta,
    read_header, record_count, set_transactional, stored_checksum, uncompressed_len, write_header,
    write_stamp,
};
use crate::ids::{Nanos, Offset};
use crate::limits::MAX_BATCH_BYTES;
use crate::plain::{Compressed, PlainBatch};
use crate::publish::Refusal;
use crate::record::{Header, Record, RecordCursor, RecordError, Records, record_fits};
use crate::record_id::{IdHash, IdWindow, find_id};

/// The key of the record of an [`IncomingBatch::skip`].
const SKIP_KEY: &[u8] = b"skip";

/// A batch from a producer: checked, not yet stamped.
#[derive(Clone, Debug)]
pub struct IncomingBatch {
    bytes: BytesMut,
    header: BatchHeader,
    contents: Contents,
    /// It is boxed so that plain batches stay small.
    keys: Option<Box<Bytes>>,
    condition: Option<Box<Condition>>,
    transaction_connection: Option<u64>,
    has_unsafe_retries: bool,
}

/// What is known about the records of an [`IncomingBatch`] without reading them.
#[derive(Clone, Copy, Debug)]
enum Contents {
    /// `may_have_headers` is false if the check has found no record with headers.
    Plain { may_have_headers: bool },
    /// The records cannot be read without unpacking, so these answers are kept.
    Compressed { has_keys: bool, lacks_a_key: bool },
}

impl IncomingBatch {
    /// Validates all that a broker guarantees to readers: header, lengths, payload checksum, and that each record can be decoded
    /// and has at most `max_record_bytes` (see [`record_fits`]). A producer's batch has to be dense. This takes only plain batches,
    /// and [`Received::check`](crate::Received::check) also compressed ones.
    pub fn check(bytes: BytesMut, max_record_bytes: usize) -> Result<Self, BatchError> {
        Self::check_with(bytes, max_record_bytes, false)
    }

    /// The same for a batch from the backup of a compacted stream, which may be sparse.
    pub fn check_compacted(bytes: BytesMut) -> Result<Self, BatchError> {
        Self::check_with(bytes, MAX_BATCH_BYTES, true)
    }

    #[inline]
    fn check_with(bytes: BytesMut, max_record_bytes: usize, may_be_sparse: bool) -> Result<Self, BatchError> {
        let header = read_plain_header(&bytes)?;
        if header.control || !(header.dense || may_be_sparse) {
            return Err(BatchError::Attributes(attributes(&bytes)));
        }
        check_payload(&bytes)?;
        let mut may_have_headers = false;
        check_records(&bytes[HEADER_LEN..], &header, max_record_bytes, |record| {
            may_have_headers |= record.headers.len() > 0;
        })?;
        if header.has_id && find_id(&header, &bytes[HEADER_LEN..]).is_none() {
            return Err(BatchError::Id);
        }
        Ok(Self {
            bytes,
            header,
            contents: Contents::Plain { may_have_headers },
            keys: None,
            condition: None,
            transaction_connection: None,
            has_unsafe_retries: false,
        })
    }

    fn unchecked(bytes: BytesMut, header: BatchHeader) -> Self {
        Self {
            bytes,
            header,
            contents: Contents::Plain {
                may_have_headers: true,
            },
            keys: None,
            condition: None,
            transaction_connection: None,
            has_unsafe_retries: false,
        }
    }

    /// A compressed batch whose unpacked records have been validated.
    pub(crate) const fn compressed(
        bytes: BytesMut,
        header: BatchHeader,
        has_keys: bool,
        lacks_a_key: bool,
    ) -> Self {
        Self {
            bytes,
            header,
            contents: Contents::Compressed {
                has_keys,
                lacks_a_key,
            },
            keys: None,
            condition: None,
            transaction_connection: None,
            has_unsafe_retries: false,
        }
    }

    /// Attaches a list of the keys of a compressed batch, which its shard cannot read from it. The list is opaque here, and is not
    /// stored.
    #[must_use]
    pub fn with_keys(self, keys: Option<Bytes>) -> Self {
        Self {
            keys: keys.map(Box::new),
            ..self
        }
    }

    /// What [`Self::with_keys`] has attached.
    pub fn keys(&self) -> Option<&Bytes> {
        self.keys.as_deref()
    }

    /// Asks the shard to store the batch only if its key is unchanged since `version`. `None` unless the batch is plain, has no id, and
    /// all its records have the same key.
    pub fn with_condition(self, version: Version) -> Option<Self> {
        let is_allowed = !self.header.has_id && self.try_records().is_ok_and(have_one_key);
        is_allowed.then(|| Self {
            condition: Some(Box::new(Condition {
                version,
                refusal: None,
            })),
            ..self
        })
    }

    /// The condition, if the batch has one, and the key of its records.
    #[inline]
    pub fn condition(&self) -> Option<(Condition, &[u8])> {
        let condition = **self.condition.as_ref()?;
        Some((condition, self.plain_records().next()?.key?))
    }

    /// Records the result of a search for the key: it is unchanged below an offset, or the batch has to be refused.
    pub fn add_finding(&mut self, finding: Result<Offset, Refusal>) {
        let Some(condition) = &mut self.condition else {
            return;
        };
        match finding {
            Ok(end) => condition.version.offset = condition.version.offset.max(end),
            Err(refusal) => condition.refusal = Some(refusal),
        }
    }

    /// Marks the batch as a part of its producer's open transaction. `connection` identifies the connection on which it has come.
    /// The connection is not stored.
    #[must_use]
    pub fn in_transaction(mut self, connection: u64) -> Self {
        set_transactional(&mut self.bytes, true);
        Self {
            transaction_connection: Some(connection),
            ..self
        }
    }

    /// The checksum of the producer's part of the header and of the records. [`Batch::checksum`] is the same after the stamp.
    pub fn checksum(&self) -> u32 {
        stored_checksum(&self.bytes)
    }

    /// Notes that a retry may make its client hang, or store some records twice.
    #[must_use]
    pub const fn with_unsafe_retries(mut self) -> Self {
        self.has_unsafe_retries = true;
        self
    }

    /// See [`Self::with_unsafe_retries`].
    pub const fn has_unsafe_retries(&self) -> bool {
        self.has_unsafe_retries
    }

    /// What [`Self::in_transaction`] was given; `None` unless the batch is transactional.
    pub const fn transaction_connection(&self) -> Option<u64> {
        self.transaction_connection
    }

    /// This batch in compressed form. The parts of `payload` together have to unpack to its records. `None` if the batch has to stay
    /// plain; see [`Codec`].
    pub fn with_payload(&self, codec: Codec, payload: &[&[u8]]) -> Option<Self> {
        let (mut bytes, header) = assemble(&self.header, &self.bytes[HEADER_LEN..], codec, payload)?;
        write_header(&mut bytes, &header);
        Some(Self::compressed(
            bytes,
            header,
            self.has_keys(),
            self.lacks_a_key(),
        ))
    }

    /// Accepts a plain batch whose records and payload checksum were validated elsewhere: only the header is checked.
    pub fn trust(bytes: BytesMut) -> Result<Self, BatchError> {
        let header = read_plain_header(&bytes)?;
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

    /// The same for `last_offset_delta` + 1 offsets.
    pub fn loss_of(last_offset_delta: u32, now: Nanos, value: &[u8]) -> Option<Self> {
        Self::sparse_control(last_offset_delta, now, b"lost", value)
    }

    /// A control batch that takes `last_offset_delta` + 1 offsets whose records were compacted away. It is no loss. Only the logs of
    /// compacted streams may have it.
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

    /// Its length in bytes when it is not compressed, header included.
    pub const fn plain_len(&self) -> usize {
        self.header.plain_len()
    }

    /// Whether its records are compressed.
    pub fn is_compressed(&self) -> bool {
        self.header.codec != Codec::None
    }

    /// The id of its record, if it announces one.
    #[inline]
    pub fn id(&self) -> Option<IdHash> {
        self.header.has_id.then(|| hash_id(&self.bytes))?
    }

    /// Whether any record has a key. This may walk over the records.
    pub fn has_keys(&self) -> bool {
        match self.contents {
            Contents::Plain { .. } => self.plain_records().any(|record| record.key.is_some()),
            Contents::Compressed { has_keys, .. } => has_keys,
        }
    }

    /// Whether any record has no key. This may walk over the records.
    pub fn lacks_a_key(&self) -> bool {
        match self.contents {
            Contents::Plain { .. } => self.plain_records().any(|record| record.key.is_none()),
            Contents::Compressed { lacks_a_key, .. } => lacks_a_key,
        }
    }

    /// Whether it is plain, and each record deletes its key. This stops at the first one that does not.
    pub fn only_deletes(&self) -> bool {
        !self.is_compressed() && self.plain_records().all(|record| record.deletes)
    }

    /// The latest [`needed_until`] of its records. This walks over them, unless [`Self::check`] has found no headers.
    #[inline]
    pub fn needed_until(&self) -> Option<Nanos> {
        match self.contents {
            Contents::Plain { may_have_headers } if may_have_headers => {
                let records = self.plain_records();
                records.filter_map(|record| needed_until(record.headers)).max()
            }
            // A compressed batch has no scheduled record.
            Contents::Plain { .. } | Contents::Compressed { .. } => None,
        }
    }

    /// The records, unless they are compressed.
    pub fn try_records(&self) -> Result<Records<'_>, Compressed> {
        if self.is_compressed() {
            return Err(Compressed);
        }
        Ok(self.records_in(&self.bytes[HEADER_LEN..]))
    }

    /// The records of a compressed batch, in the bytes that its payload has been unpacked to.
    pub const fn records_in<'a>(&self, unpacked: &'a [u8]) -> Records<'a> {
        Records::new(&self.header, unpacked)
    }

    fn plain_records(&self) -> impl Iterator<Item = Record<'_>> {
        self.try_records()
            .expect("the caller has checked the codec")
            .flatten()
    }

    /// The key of the first record, if it is a control batch.
    pub fn control_key(&self) -> Option<&[u8]> {
        control_key(&self.bytes)
    }

    /// Writes the leader's part of the header, with the batch's offset. The producer's part and the records do not change,
    /// except that a batch from a backup or a publisher never stays [transactional](Batch::is_transactional).
    pub fn stamp(mut self, stamp: &Stamp) -> Batch {
        set_transactional(&mut self.bytes, self.transaction_connection.is_some());
        write_stamp(&mut self.bytes, stamp);
        Batch {
            bytes: self.bytes.freeze(),
        }
    }
}

/// A stamped batch, which may be compressed. Only a [`PlainBatch`] is sure to have readable records. Cloning shares the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    bytes: Bytes,
}

impl Batch {
    /// Checks the header, both checksums, and the records' bounds as far as the header gives them. It does not unpack.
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

    /// Its length in bytes when it is not compressed, header included. That is at least [`Self::len`].
    #[inline]
    pub fn plain_len(&self) -> usize {
        HEADER_LEN + uncompressed_len(&self.bytes) as usize
    }

    /// How its records are stored.
    #[inline]
    pub fn codec(&self) -> Codec {
        codec(&self.bytes)
    }

    /// Whether its records have to be unpacked before they can be read.
    #[inline]
    pub fn is_compressed(&self) -> bool {
        self.codec() != Codec::None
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

    /// Whether it was stored [in a transaction](IncomingBatch::in_transaction). A cut or unpacked batch does not say so.
    #[inline]
    pub fn is_transactional(&self) -> bool {
        is_transactional(&self.bytes)
    }

    /// The checksum of the producer's part of the header and of the records.
    pub fn checksum(&self) -> u32 {
        stored_checksum(&self.bytes)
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

    /// The records, unless they are compressed. They borrow from the batch, and nothing is allocated.
    pub fn try_records(&self) -> Result<Records<'_>, Compressed> {
        if self.is_compressed() {
            return Err(Compressed);
        }
        Ok(Records::new(&self.header(), self.payload()))
    }

    /// The records of a control batch, which is always plain. Other batches have no control records.
    pub fn control_records(&self) -> impl Iterator<Item = Record<'_>> {
        let records = self
            .is_control()
            .then(|| Records::new(&self.header(), self.payload()));
        records.into_iter().flatten().map_while(Result::ok)
    }

    /// This batch as a plain one, unless it is compressed.
    #[inline]
    pub fn into_plain(self) -> Result<PlainBatch, Compressed> {
        PlainBatch::new(self)
    }

    /// Like [`Self::into_plain`]. The two batches share their bytes.
    pub fn to_plain(&self) -> Result<PlainBatch, Compressed> {
        self.clone().into_plain()
    }

    /// The plain form of a compressed batch, with the same stamp. `bytes` has [`HEADER_LEN`] reserved bytes, and then the unpacked
    /// records, which must have the announced length.
    pub fn with_records(&self, bytes: BytesMut) -> Result<PlainBatch, BatchError> {
        let header = BatchHeader {
            codec: Codec::None,
            ..self.header()
        };
        if bytes.len() != header.plain_len() {
            return Err(BatchError::Payload);
        }
        let plain = Self::with_header(bytes, &header, &self.stamp()).into_plain();
        Ok(plain.expect("the header has no codec"))
    }

    /// Whether it is plain, and each record deletes its key. This stops at the first one that does not.
    pub fn only_deletes(&self) -> bool {
        self.try_records()
            .is_ok_and(|mut records| records.all(|record| record.is_ok_and(|record| record.deletes)))
    }

    /// The bytes after the header: the records, or their compressed form.
    #[inline]
    pub fn payload(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..]
    }
}

#[inline]
fn read_plain_header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = read_header(bytes)?;
    if header.codec != Codec::None {
        return Err(BatchError::Codec(header.codec.to_wire()));
    }
    Ok(header)
}

fn control_key(bytes: &[u8]) -> Option<&[u8]> {
    let header = is_control(bytes).then(|| decode_header(bytes))?;
    Records::new(&header, &bytes[HEADER_LEN..]).next()?.ok()?.key
}

fn hash_id(bytes: &[u8]) -> Option<IdHash> {
    find_id(&decode_header(bytes), &bytes[HEADER_LEN..]).map(IdHash::of)
}

/// Validates plain records, and shows each to `visit`.
#[inline]
pub(crate) fn check_records(
    payload: &[u8],
    header: &BatchHeader,
    max_record_bytes: usize,
    mut visit: impl FnMut(&Record<'_>),
) -> Result<(), BatchError> {
    let mut cursor = RecordCursor::at_start(header);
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
        visit(&record);
    }
    if cursor.is_at_end_of(payload) {
        Ok(())
    } else {
        Err(BatchError::Length)
    }
}
