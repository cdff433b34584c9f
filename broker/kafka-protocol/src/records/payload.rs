//! Stores the compressed records of a producer as they are, and reads them again. `docs/internals/log.md` has the format.
//!
//! The stored batch has the header that its records would have without compression. So only readers of records notice a difference.

use bytes::BytesMut;
use felix_wire::{
    Batch, BatchError, BatchHeader, Codec, IncomingBatch, MAX_BATCH_BYTES, Nanos, Origin, PlainBatch,
};

use super::{
    BatchLimits, at,
    building::Records,
    compression::{Decompressed, NONE, ZSTD, decompress},
    fetched::{Head, millis, put_record},
};

/// What becomes of the compression of a producer's batch.
#[derive(Debug)]
pub enum Payload {
    /// The batch has none, or is no smaller for it.
    Useless,
    /// [`BatchLimits::keeps_payloads`] is false.
    Unwanted,
    /// A consumer might read the payload otherwise than the converted records.
    Irregular,
    /// A record is a job for later. Groups look for those under the shard's lock, where nothing is decompressed.
    Scheduled,
    /// The batch to store in place of the converted one.
    Kept(IncomingBatch),
}

impl Payload {
    /// Decides about the `payload` from which `plain` was converted.
    pub(super) fn decide(
        codec: u8,
        payload: &[u8],
        decompressed: &Decompressed<'_>,
        plain: &IncomingBatch,
        is_wanted: bool,
    ) -> Self {
        if codec == NONE || size_of_val(&codec) + payload.len() >= plain.header().uncompressed_len as usize {
            return Self::Useless;
        }
        if !is_wanted {
            return Self::Unwanted;
        }
        if !decompressed.is_regular || !reproduces(plain, &decompressed.records) {
            return Self::Irregular;
        }
        plain
            .with_payload(Codec::Kafka, &[&[codec], payload])
            .map_or(Self::Scheduled, Self::Kept)
    }
}

/// Whether a Fetch of `plain` would have exactly these records. So a consumer cannot tell how a batch was stored, or that it was restored.
fn reproduces(plain: &IncomingBatch, mut records: &[u8]) -> bool {
    let Ok(converted) = plain.try_records() else {
        return false;
    };
    if records.len() > max_records_len(plain.header()) {
        return false;
    }
    let base_timestamp = millis(plain.header().first_timestamp);
    let mut fetched = Vec::new();
    for record in converted.flatten() {
        fetched.clear();
        put_record(&mut fetched, &record, record.offset_delta, base_timestamp);
        if records.split_off(..fetched.len()) != Some(&fetched[..]) {
            return false;
        }
    }
    records.is_empty()
}

/// The limit of a stored payload's records. Kafka's format needs up to 11 bytes more than Felix's for a record, and one more for a key,
/// name or value of 64 bytes or more.
const fn max_records_len(header: &BatchHeader) -> usize {
    let plain = header.uncompressed_len as usize;
    plain + plain / 32 + 16 * header.record_count as usize
}

/// A stored batch that has a producer's payload.
#[derive(Debug, Clone, Copy)]
pub struct StoredPayload<'a> {
    batch: &'a Batch,
    codec: u8,
    bytes: &'a [u8],
}

impl<'a> StoredPayload<'a> {
    /// `None` for a batch with another codec.
    pub fn of(batch: &'a Batch) -> Option<Self> {
        let (&codec, bytes) = batch.payload().split_first()?;
        (batch.codec() == Codec::Kafka).then_some(Self { batch, codec, bytes })
    }

    /// The number of its codec in Kafka's batches.
    pub const fn codec(&self) -> u8 {
        self.codec
    }

    /// Whether only a consumer that [takes zstd](crate::messages::fetch::FetchRequest::takes_zstd) may get it.
    pub const fn is_zstd(&self) -> bool {
        self.codec == ZSTD
    }

    /// How many bytes [`Self::append_to`] adds.
    pub const fn fetched_len(&self) -> usize {
        at::RECORDS + self.bytes.len()
    }

    /// Appends all records as one compressed batch. Kafka's offsets are Felix's plus `base`.
    pub fn append_to(&self, out: &mut Vec<u8>, base: i64) {
        let start = out.len();
        out.reserve(self.fetched_len());
        out.resize(start + at::RECORDS, 0);
        out.extend_from_slice(self.bytes);
        let head = Head {
            attributes: self.codec,
            ..Head::of(self.batch, base)
        };
        head.write(&mut out[start..]);
    }
}

/// The plain form of a stored batch with any codec. This blocks.
pub fn unpack_any(batch: &Batch) -> Result<PlainBatch, BatchError> {
    match batch.codec() {
        Codec::Kafka => decompress_stored(batch),
        Codec::None | Codec::Zstd | Codec::Lz4 => felix_compression::unpack(batch),
    }
}

/// Turns a batch with [`Codec::Kafka`] into the plain one that it stands for. Meanwhile it holds a second buffer of about that size.
fn decompress_stored(batch: &Batch) -> Result<PlainBatch, BatchError> {
    let header = batch.header();
    let payload = StoredPayload::of(batch).ok_or_else(|| BatchError::Codec(header.codec.to_wire()))?;
    let decompressed = decompress(payload.codec, payload.bytes, max_records_len(&header))
        .map_err(|_| BatchError::Payload)?;
    let records = Records {
        bytes: &decompressed.records,
        count: header.record_count,
        base_timestamp: millis(header.first_timestamp),
        sent_bytes: 0,
    };
    // The limits of the stream applied when the batch was produced, and may have changed since.
    let limits = BatchLimits {
        batch_bytes: batch.plain_len(),
        batch_setting: "",
        record_bytes: MAX_BATCH_BYTES,
        topic_message_bytes: None,
        is_compacted: false,
        keeps_payloads: false,
    };
    let built = records
        .build(batch.plain_len(), Origin::default(), &limits, Nanos(0))
        .map_err(|_| BatchError::Payload)?;
    batch.with_records(BytesMut::from(built.bytes))
}
