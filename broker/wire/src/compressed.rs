//! The codecs of a batch, the rules for compressed batches, and their validation. The algorithms are in `felix-compression`.

use bytes::{BufMut, BytesMut};

use crate::batch::{Batch, IncomingBatch, check_records};
use crate::batch_error::BatchError;
use crate::features::FEATURE_KAFKA_PAYLOADS;
use crate::header::{BatchHeader, HEADER_LEN, check_payload, read_header};
use crate::plain::PlainBatch;
use crate::record::{DELIVER_AT_HEADER, Record, Records};

/// A function that returns the plain form of a batch, with the same stamp.
pub type Unpack = fn(&Batch) -> Result<PlainBatch, BatchError>;

/// How the records of a batch are stored.
///
/// A compressed batch is shorter than its plain form. It is dense, has no id, is no control batch, and has no record with a
/// [`DELIVER_AT_HEADER`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Codec {
    /// Not compressed.
    #[default]
    None,
    /// One zstd frame.
    Zstd,
    /// One LZ4 block.
    Lz4,
    /// One byte with the number of a codec in Kafka's protocol, and then the records as a Kafka producer has compressed them. Only
    /// brokers and backups get such batches.
    Kafka,
}

impl Codec {
    /// Its number in the attributes of a batch.
    pub const fn to_wire(self) -> u8 {
        match self {
            Self::None => 0,
            Self::Zstd => 1,
            Self::Lz4 => 2,
            Self::Kafka => 3,
        }
    }

    #[inline]
    pub(crate) const fn from_wire(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::None),
            1 => Some(Self::Zstd),
            2 => Some(Self::Lz4),
            3 => Some(Self::Kafka),
            _ => None,
        }
    }

    /// The algorithm, if it is one that Felix's clients use.
    pub const fn compression(self) -> Option<Compression> {
        match self {
            Self::Zstd => Some(Compression::Zstd),
            Self::Lz4 => Some(Compression::Lz4),
            Self::None | Self::Kafka => None,
        }
    }

    /// Whether a subscriber with these feature bits gets a batch with this codec as it is stored.
    #[inline]
    pub const fn is_known_with(self, features: u64) -> bool {
        match self {
            Self::None | Self::Zstd | Self::Lz4 => true,
            Self::Kafka => features & FEATURE_KAFKA_PAYLOADS != 0,
        }
    }
}

/// An algorithm with which Felix's clients compress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Zstandard, which saves more bytes.
    Zstd,
    /// LZ4, which takes less processor time.
    Lz4,
}

impl Compression {
    /// The codec of its batches.
    pub const fn codec(self) -> Codec {
        match self {
            Self::Zstd => Codec::Zstd,
            Self::Lz4 => Codec::Lz4,
        }
    }

    /// Its name in the spec of a stream.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Zstd => "zstd",
            Self::Lz4 => "lz4",
        }
    }
}

/// A batch from a producer, after the checks that need no unpacking.
#[derive(Clone, Debug)]
pub enum Received {
    /// It is plain, and has passed all checks.
    Plain(IncomingBatch),
    /// Its records have yet to be unpacked and checked.
    Compressed(UncheckedBatch),
}

impl Received {
    /// Checks a plain batch as [`IncomingBatch::check`] does. Of a compressed one, it checks the header and the checksum.
    #[inline]
    pub fn check(bytes: BytesMut, max_record_bytes: usize) -> Result<Self, BatchError> {
        let Some(compression) = BatchHeader::peek(&bytes).and_then(|header| header.codec.compression())
        else {
            return IncomingBatch::check(bytes, max_record_bytes).map(Self::Plain);
        };
        let header = read_header(&bytes)?;
        check_payload(&bytes)?;
        Ok(Self::Compressed(UncheckedBatch {
            bytes,
            header,
            compression,
        }))
    }
}

/// A compressed batch from a producer, whose records nobody has seen yet.
#[derive(Clone, Debug)]
pub struct UncheckedBatch {
    bytes: BytesMut,
    header: BatchHeader,
    compression: Compression,
}

impl UncheckedBatch {
    /// The producer's part of the header.
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The algorithm of its payload.
    pub const fn compression(&self) -> Compression {
        self.compression
    }

    /// The compressed records.
    pub fn payload(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..]
    }

    /// Checks the `records` that its payload has been unpacked to, as [`IncomingBatch::check`] does for a plain batch.
    pub fn check(self, records: &[u8], max_record_bytes: usize) -> Result<IncomingBatch, BatchError> {
        if records.len() != self.header.uncompressed_len as usize {
            return Err(BatchError::Payload);
        }
        let mut has_keys = false;
        let mut lacks_a_key = false;
        let mut has_scheduled = false;
        check_records(records, &self.header, max_record_bytes, |record| {
            has_keys |= record.key.is_some();
            lacks_a_key |= record.key.is_none();
            has_scheduled |= is_scheduled(record);
        })?;
        if has_scheduled {
            return Err(BatchError::Scheduled);
        }
        Ok(IncomingBatch::compressed(
            self.bytes,
            self.header,
            has_keys,
            lacks_a_key,
        ))
    }
}

/// Whether the batch with this header and these records is plain, and may be compressed.
pub(crate) fn may_compress(header: &BatchHeader, records: &[u8]) -> bool {
    header.codec == Codec::None
        && header.is_compressible()
        && Records::new(header, records).all(|record| record.is_ok_and(|record| !is_scheduled(&record)))
}

/// Groups read the times of scheduled records under the shard's lock, where they cannot unpack.
#[inline]
fn is_scheduled(record: &Record<'_>) -> bool {
    let mut headers = record.headers;
    headers.any(|header| header.name == DELIVER_AT_HEADER)
}

/// The bytes and the header of the compressed form of a plain batch. The header has yet to be written into the bytes.
pub(crate) fn assemble(
    plain: &BatchHeader,
    records: &[u8],
    codec: Codec,
    payload: &[&[u8]],
) -> Option<(BytesMut, BatchHeader)> {
    let payload_len = payload.iter().map(|part| part.len()).sum();
    if codec == Codec::None || !plain.allows_compressed(payload_len) || !may_compress(plain, records) {
        return None;
    }
    let mut bytes = BytesMut::with_capacity(HEADER_LEN + payload_len);
    bytes.put_bytes(0, HEADER_LEN);
    payload.iter().for_each(|part| bytes.put_slice(part));
    Some((bytes, BatchHeader { codec, ..*plain }))
}
