//! The header of a batch: its layout and its two checksums. All functions here expect bytes that begin with a batch; only
//! [`read_header`] accepts any bytes.

use crc_fast::{CrcAlgorithm, Digest};

use crate::batch_error::BatchError;
use crate::compressed::Codec;
use crate::ids::{Incarnation, Nanos, Offset, ProducerEpoch, ProducerId, Sequence, ShardId, Term};
use crate::limits::{MAX_BATCH_BYTES, MAX_BATCH_RECORDS};
use crate::record_id::IdWindow;

/// Length of a batch's header in bytes; the records follow.
pub const HEADER_LEN: usize = at::RECORDS;

const MAGIC: [u8; 4] = *b"FLXB";
/// The version of the format, which is frozen.
pub(crate) const BATCH_VERSION: u8 = 1;
/// Start values of the checksums, so that zeros never verify.
const PAYLOAD_SEED: u32 = u32::from_be_bytes(*b"flxp");
const HEADER_SEED: u32 = u32::from_be_bytes(*b"flxh");

/// The library checksums up to this many bytes with the processor's CRC instruction alone. For more, it first computes constants.
const PIECE_BYTES: usize = 256;
/// Below this length, those constants cost more than they save, so the bytes are checksummed in pieces.
const SHORT_BYTES: usize = 3 * PIECE_BYTES;

/// Where each field begins. All numbers are little-endian.
mod at {
    // Written by the producer, never changed.
    pub(super) const MAGIC: usize = 0;
    pub(super) const VERSION: usize = 4;
    pub(super) const ZERO: usize = 5;
    pub(super) const ATTRIBUTES: usize = 6;
    pub(super) const RECORD_COUNT: usize = 8;
    pub(super) const LAST_OFFSET_DELTA: usize = 12;
    pub(super) const STORED_LEN: usize = 16;
    pub(super) const UNCOMPRESSED_LEN: usize = 20;
    pub(super) const FIRST_TIMESTAMP: usize = 24;
    pub(super) const MAX_TIMESTAMP: usize = 32;
    pub(super) const PRODUCER_ID: usize = 40;
    pub(super) const SEQUENCE: usize = 56;
    pub(super) const PRODUCER_EPOCH: usize = 64;
    pub(super) const PAYLOAD_CHECKSUM: usize = 68;
    // Stamped by the leader.
    pub(super) const INCARNATION: usize = 72;
    pub(super) const TERM: usize = 88;
    pub(super) const PREVIOUS_TERM: usize = 96;
    pub(super) const BASE_OFFSET: usize = 104;
    pub(super) const APPEND_TIME: usize = 112;
    pub(super) const SYNCED: usize = 120;
    pub(super) const SHARD: usize = 128;
    pub(super) const HEADER_LEN: usize = 132;
    pub(super) const ID_WINDOW: usize = 134;
    pub(super) const HEADER_CHECKSUM: usize = 136;
    pub(super) const RECORDS: usize = 140;
}

/// Bits of the attributes. 0 to 2 are the codec; 8 to 15 must be understood, the others may be ignored.
mod attribute {
    pub(super) const CODEC: u16 = 0b111;
    pub(super) const CONTROL: u16 = 1 << 3;
    pub(super) const DENSE: u16 = 1 << 4;
    pub(super) const ID: u16 = 1 << 5;
    pub(super) const TRANSACTIONAL: u16 = 1 << 6;
    pub(super) const MUST_UNDERSTAND: u16 = 0xff00;
}

/// The producer of a batch and its sequence number, by which a shard recognizes duplicates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The producer.
    pub producer: ProducerId,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// The sequence of the batch's first record.
    pub sequence: Sequence,
}

/// The producer's part of a header, without lengths and checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchHeader {
    /// How the records are stored.
    pub codec: Codec,
    /// The records are the broker's own, not for subscribers.
    pub control: bool,
    /// Every offset from the first to the last has its record, so records carry no offset delta.
    pub dense: bool,
    /// The batch is one record whose first header is its id, which the shard stores only once.
    pub has_id: bool,
    /// How many records there are.
    pub record_count: u32,
    /// The last offset that the batch takes, less its base offset.
    pub last_offset_delta: u32,
    /// Length of the records in bytes when not compressed.
    pub uncompressed_len: u32,
    /// Timestamp of the producer's first record, also if a cut has left that out. Those of the records are relative to it.
    pub first_timestamp: Nanos,
    /// The highest timestamp in the batch.
    pub max_timestamp: Nanos,
    /// Who made the batch.
    pub origin: Origin,
}

impl BatchHeader {
    /// Decodes only the header, to respond to a batch whose records are skipped. `None` if the bytes do not begin a batch of this
    /// version with a known codec; nothing else is checked.
    pub fn peek(bytes: &[u8]) -> Option<Self> {
        let header = bytes.get(..HEADER_LEN)?;
        let begins = header[at::MAGIC..at::VERSION] == MAGIC && header[at::VERSION] == BATCH_VERSION;
        (begins && read_codec(header).is_ok()).then(|| decode_header(header))
    }

    /// Length of the batch in bytes when it is not compressed, header included.
    pub const fn plain_len(&self) -> usize {
        HEADER_LEN.saturating_add(self.uncompressed_len as usize)
    }

    /// Whether a payload of this length may stand for the records in a compressed batch. It has to be shorter, so that a limit on
    /// plain bytes also limits stored ones.
    pub(crate) const fn allows_compressed(&self, payload_len: usize) -> bool {
        self.is_compressible() && 0 < payload_len && payload_len < self.uncompressed_len as usize
    }

    /// Brokers read ids, control records and the offsets of sparse batches where they cannot unpack.
    pub(crate) const fn is_compressible(&self) -> bool {
        self.dense && !self.control && !self.has_id
    }

    /// How many offsets, and how many sequences, the batch takes.
    pub const fn offsets(&self) -> u64 {
        self.last_offset_delta as u64 + 1
    }
}

/// The leader's part of a header: where and when the batch was appended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The incarnation of the stream that the batch belongs to.
    pub incarnation: Incarnation,
    /// The shard.
    pub shard: ShardId,
    /// The leader's term.
    pub term: Term,
    /// The term of the batch before this one.
    pub previous_term: Term,
    /// The offset of the first record.
    pub base_offset: Offset,
    /// When the leader appended the batch. It never goes back within a shard.
    pub append_time: Nanos,
    /// Everything below this offset was known to be synced when the batch was stamped.
    pub synced: Offset,
    /// How many ids the shard remembers once it has this batch. It means nothing in a control batch.
    pub id_window: IdWindow,
}

/// Writes a header without a stamp in front of the records and computes the payload checksum. `bytes` begins with [`HEADER_LEN`]
/// reserved bytes and holds at most [`MAX_BATCH_BYTES`].
pub(crate) fn write_header(bytes: &mut [u8], header: &BatchHeader) {
    debug_assert!((HEADER_LEN..=MAX_BATCH_BYTES).contains(&bytes.len()));
    let mut attributes = u16::from(header.codec.to_wire());
    attributes |= if header.control { attribute::CONTROL } else { 0 };
    attributes |= if header.dense { attribute::DENSE } else { 0 };
    attributes |= if header.has_id { attribute::ID } else { 0 };
    let stored_len = (bytes.len() - HEADER_LEN) as u32;
    bytes[..HEADER_LEN].fill(0);
    put(bytes, at::MAGIC, MAGIC);
    put(bytes, at::VERSION, [BATCH_VERSION]);
    put(bytes, at::ATTRIBUTES, attributes.to_le_bytes());
    put(bytes, at::RECORD_COUNT, header.record_count.to_le_bytes());
    put(
        bytes,
        at::LAST_OFFSET_DELTA,
        header.last_offset_delta.to_le_bytes(),
    );
    put(bytes, at::STORED_LEN, stored_len.to_le_bytes());
    put(bytes, at::UNCOMPRESSED_LEN, header.uncompressed_len.to_le_bytes());
    put(bytes, at::FIRST_TIMESTAMP, header.first_timestamp.0.to_le_bytes());
    put(bytes, at::MAX_TIMESTAMP, header.max_timestamp.0.to_le_bytes());
    put(bytes, at::PRODUCER_ID, header.origin.producer.0.to_le_bytes());
    put(bytes, at::SEQUENCE, header.origin.sequence.0.to_le_bytes());
    put(bytes, at::PRODUCER_EPOCH, header.origin.epoch.0.to_le_bytes());
    let checksum = payload_checksum(bytes);
    put(bytes, at::PAYLOAD_CHECKSUM, checksum.to_le_bytes());
}

/// Sets or clears the attribute, and keeps the payload checksum right.
#[inline]
pub(crate) fn set_transactional(bytes: &mut [u8], is_set: bool) {
    if is_transactional(bytes) != is_set {
        let changed = attributes(bytes) ^ attribute::TRANSACTIONAL;
        put(bytes, at::ATTRIBUTES, changed.to_le_bytes());
        let checksum = payload_checksum(bytes);
        put(bytes, at::PAYLOAD_CHECKSUM, checksum.to_le_bytes());
    }
}

/// Writes the leader's part and computes the header checksum.
pub(crate) fn write_stamp(bytes: &mut [u8], stamp: &Stamp) {
    put(bytes, at::INCARNATION, stamp.incarnation.0.to_le_bytes());
    put(bytes, at::TERM, stamp.term.0.to_le_bytes());
    put(bytes, at::PREVIOUS_TERM, stamp.previous_term.0.to_le_bytes());
    put(bytes, at::BASE_OFFSET, stamp.base_offset.0.to_le_bytes());
    put(bytes, at::APPEND_TIME, stamp.append_time.0.to_le_bytes());
    put(bytes, at::SYNCED, stamp.synced.0.to_le_bytes());
    put(bytes, at::SHARD, stamp.shard.0.to_le_bytes());
    put(bytes, at::HEADER_LEN, (HEADER_LEN as u16).to_le_bytes());
    put(bytes, at::ID_WINDOW, stamp.id_window.0.to_le_bytes());
    let checksum = header_checksum(bytes);
    put(bytes, at::HEADER_CHECKSUM, checksum.to_le_bytes());
}

/// Decodes the producer's part, and checks all that can be checked without the records.
pub(crate) fn read_header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    if bytes.len() < HEADER_LEN || bytes.len() > MAX_BATCH_BYTES {
        return Err(BatchError::Length);
    }
    if bytes[at::MAGIC..at::VERSION] != MAGIC {
        return Err(BatchError::Magic);
    }
    if bytes[at::VERSION] != BATCH_VERSION {
        return Err(BatchError::Version(bytes[at::VERSION]));
    }
    let attributes = read_u16(bytes, at::ATTRIBUTES);
    if attributes & attribute::MUST_UNDERSTAND != 0 || bytes[at::ZERO] != 0 {
        return Err(BatchError::Attributes(attributes));
    }
    let is_plain = read_codec(bytes)? == Codec::None;
    let header = decode_header(bytes);
    if !is_plain && !header.is_compressible() {
        return Err(BatchError::Attributes(attributes));
    }
    let stored_len = read_u32(bytes, at::STORED_LEN) as usize;
    let lengths_agree = if is_plain {
        header.uncompressed_len as usize == stored_len
    } else {
        header.allows_compressed(stored_len) && header.plain_len() <= MAX_BATCH_BYTES
    };
    if stored_len != bytes.len() - HEADER_LEN || !lengths_agree {
        return Err(BatchError::Length);
    }
    check_counts(&header)?;
    Ok(header)
}

#[inline]
fn read_codec(bytes: &[u8]) -> Result<Codec, BatchError> {
    let number = (attributes(bytes) & attribute::CODEC) as u8;
    Codec::from_wire(number).ok_or(BatchError::Codec(number))
}

/// The codec of a header that has been checked.
#[inline]
pub(crate) fn codec(bytes: &[u8]) -> Codec {
    read_codec(bytes).expect("a checked header has a known codec")
}

fn check_counts(header: &BatchHeader) -> Result<(), BatchError> {
    let taken = header.offsets();
    let fits = header.record_count >= 1
        && header.record_count <= MAX_BATCH_RECORDS
        && u64::from(header.record_count) <= taken
        && (!header.dense || u64::from(header.record_count) == taken)
        && header.first_timestamp <= header.max_timestamp;
    if fits { Ok(()) } else { Err(BatchError::Count) }
}

/// Decodes the producer's part of bytes that hold a header with a known codec.
#[inline]
pub(crate) fn decode_header(bytes: &[u8]) -> BatchHeader {
    let attributes = read_u16(bytes, at::ATTRIBUTES);
    BatchHeader {
        codec: codec(bytes),
        control: attributes & attribute::CONTROL != 0,
        dense: attributes & attribute::DENSE != 0,
        has_id: attributes & attribute::ID != 0,
        record_count: read_u32(bytes, at::RECORD_COUNT),
        last_offset_delta: read_u32(bytes, at::LAST_OFFSET_DELTA),
        uncompressed_len: read_u32(bytes, at::UNCOMPRESSED_LEN),
        first_timestamp: Nanos(read_u64(bytes, at::FIRST_TIMESTAMP)),
        max_timestamp: Nanos(read_u64(bytes, at::MAX_TIMESTAMP)),
        origin: Origin {
            producer: ProducerId(read_u128(bytes, at::PRODUCER_ID)),
            epoch: ProducerEpoch(read_u32(bytes, at::PRODUCER_EPOCH)),
            sequence: Sequence(read_u64(bytes, at::SEQUENCE)),
        },
    }
}

/// The payload checksum as the header has it.
pub(crate) fn stored_checksum(bytes: &[u8]) -> u32 {
    read_u32(bytes, at::PAYLOAD_CHECKSUM)
}

/// Checks the payload checksum.
pub(crate) fn check_payload(bytes: &[u8]) -> Result<(), BatchError> {
    if stored_checksum(bytes) == payload_checksum(bytes) {
        Ok(())
    } else {
        Err(BatchError::PayloadChecksum)
    }
}

/// Checks that there is a stamp, that its checksum is right, and that the batch's end offset does not overflow.
pub(crate) fn check_stamp(bytes: &[u8]) -> Result<(), BatchError> {
    if usize::from(read_u16(bytes, at::HEADER_LEN)) != HEADER_LEN
        || read_u32(bytes, at::HEADER_CHECKSUM) != header_checksum(bytes)
    {
        return Err(BatchError::HeaderChecksum);
    }
    let offsets = u64::from(last_offset_delta(bytes)) + 1;
    base_offset(bytes)
        .0
        .checked_add(offsets)
        .map(|_| ())
        .ok_or(BatchError::Count)
}

/// Decodes the leader's part.
pub(crate) fn decode_stamp(bytes: &[u8]) -> Stamp {
    Stamp {
        incarnation: Incarnation(read_u128(bytes, at::INCARNATION)),
        shard: ShardId(read_u32(bytes, at::SHARD)),
        term: Term(read_u64(bytes, at::TERM)),
        previous_term: Term(read_u64(bytes, at::PREVIOUS_TERM)),
        base_offset: base_offset(bytes),
        append_time: append_time(bytes),
        synced: Offset(read_u64(bytes, at::SYNCED)),
        id_window: id_window(bytes),
    }
}

#[inline]
pub(crate) fn id_window(bytes: &[u8]) -> IdWindow {
    IdWindow(read_u16(bytes, at::ID_WINDOW))
}

#[inline]
pub(crate) fn is_transactional(bytes: &[u8]) -> bool {
    attributes(bytes) & attribute::TRANSACTIONAL != 0
}

#[inline]
pub(crate) fn has_id(bytes: &[u8]) -> bool {
    attributes(bytes) & attribute::ID != 0
}

#[inline]
pub(crate) fn base_offset(bytes: &[u8]) -> Offset {
    Offset(read_u64(bytes, at::BASE_OFFSET))
}

#[inline]
pub(crate) fn last_offset_delta(bytes: &[u8]) -> u32 {
    read_u32(bytes, at::LAST_OFFSET_DELTA)
}

#[inline]
pub(crate) fn append_time(bytes: &[u8]) -> Nanos {
    Nanos(read_u64(bytes, at::APPEND_TIME))
}

#[inline]
pub(crate) fn record_count(bytes: &[u8]) -> u32 {
    read_u32(bytes, at::RECORD_COUNT)
}

#[inline]
pub(crate) fn uncompressed_len(bytes: &[u8]) -> u32 {
    read_u32(bytes, at::UNCOMPRESSED_LEN)
}

#[inline]
pub(crate) fn attributes(bytes: &[u8]) -> u16 {
    read_u16(bytes, at::ATTRIBUTES)
}

#[inline]
pub(crate) fn is_control(bytes: &[u8]) -> bool {
    attributes(bytes) & attribute::CONTROL != 0
}

/// Covers the producer's part up to the checksum, and the records.
fn payload_checksum(bytes: &[u8]) -> u32 {
    checksum(
        PAYLOAD_SEED,
        [&bytes[..at::PAYLOAD_CHECKSUM], &bytes[at::RECORDS..]],
    )
}

/// Covers all of the header before it, so that a header can be trusted without reading the records. A reader of a log learns from
/// it where the next batch begins.
fn header_checksum(bytes: &[u8]) -> u32 {
    checksum(HEADER_SEED, [&bytes[..at::HEADER_CHECKSUM]])
}

/// CRC32C over the parts, as if they followed bytes whose checksum is `seed`.
fn checksum<const N: usize>(seed: u32, parts: [&[u8]; N]) -> u32 {
    // The library takes the raw CRC register as its initial value, and a finished checksum is that register inverted.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!seed));
    for part in parts {
        if part.len() < SHORT_BYTES {
            part.chunks(PIECE_BYTES).for_each(|piece| digest.update(piece));
        } else {
            digest.update(part);
        }
    }
    digest.finalize() as u32
}

fn put<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&value);
}

macro_rules! read_number {
    ($($name:ident -> $type:ty),+) => {
        $(#[inline] fn $name(bytes: &[u8], at: usize) -> $type {
            let mut number = [0; size_of::<$type>()];
            number.copy_from_slice(&bytes[at..at + size_of::<$type>()]);
            <$type>::from_le_bytes(number)
        })+
    };
}

read_number!(read_u16 -> u16, read_u32 -> u32, read_u64 -> u64, read_u128 -> u128);
