//! Compresses the records of batches, and unpacks them. `felix-wire` has the format and its rules, and this crate the algorithms.
//!
//! All functions block for as long as the work takes, which is some milliseconds for each MiB. Unpacking needs no memory but the
//! announced length of the batch, and one context of zstd for each thread.

mod algorithms;
#[cfg(test)]
mod tests;

use bytes::BytesMut;
use felix_wire::{
    Batch, BatchBuilder, BatchError, Compression, HEADER_LEN, IncomingBatch, Origin, PlainBatch, SealedBatch,
    UncheckedBatch,
};

/// Fewer bytes of records stay plain. They have few repetitions, and the header of the batch would hide the gain.
pub const MIN_COMPRESSED_BYTES: usize = 1 << 10;

/// Records stay plain unless compression saves one in this many bytes. A smaller gain is not worth the unpacking by every reader.
const LEAST_SAVING: usize = 8;

/// What a receiver takes, in plain bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest batch, header included.
    pub batch_bytes: usize,
    /// The largest record.
    pub record_bytes: usize,
}

/// Closes a batch, and compresses it if that is allowed and worth it. An empty batch yields `None`.
#[inline]
pub fn seal(builder: BatchBuilder, origin: Origin, compression: Option<Compression>) -> Option<SealedBatch> {
    if let Some(compression) = compression
        && let Some(records) = builder.compressible_records()
        && let Some(payload) = shrink(records, compression)
    {
        return builder.seal_compressed(origin, compression.codec(), &payload);
    }
    builder.seal(origin)
}

/// The compressed form of a batch, with the same stamp. `None` if that is not allowed, or not worth it.
pub fn compress(batch: &PlainBatch, compression: Compression) -> Option<Batch> {
    let payload = shrink(batch.payload(), compression)?;
    batch.with_payload(compression.codec(), &[&payload])
}

/// The plain form of a batch, with the same stamp. A plain batch is only cloned. A batch with Kafka's payload is refused.
pub fn unpack(batch: &Batch) -> Result<PlainBatch, BatchError> {
    let codec = batch.codec();
    let Some(compression) = codec.compression() else {
        return batch.to_plain().map_err(|_| BatchError::Codec(codec.to_wire()));
    };
    let mut bytes = BytesMut::zeroed(batch.plain_len());
    algorithms::unpack(compression, batch.payload(), &mut bytes[HEADER_LEN..])?;
    batch.with_records(bytes)
}

/// Validates the records of a compressed batch. They are unpacked into `buffer`, which grows to at most `limits.batch_bytes`.
pub fn check(
    batch: UncheckedBatch,
    limits: Limits,
    buffer: &mut Vec<u8>,
) -> Result<IncomingBatch, BatchError> {
    if batch.header().plain_len() > limits.batch_bytes {
        return Err(BatchError::TooLarge {
            limit: limits.batch_bytes,
        });
    }
    let len = batch.header().uncompressed_len as usize;
    buffer.reserve_exact(len.saturating_sub(buffer.len()));
    buffer.resize(len, 0);
    algorithms::unpack(batch.compression(), batch.payload(), buffer)?;
    batch.check(buffer, limits.record_bytes)
}

/// The compressed records, if they save enough.
fn shrink(records: &[u8], compression: Compression) -> Option<Vec<u8>> {
    if records.len() < MIN_COMPRESSED_BYTES {
        return None;
    }
    let longest = records.len() - records.len().div_ceil(LEAST_SAVING);
    algorithms::compress(compression, records).filter(|payload| payload.len() <= longest)
}
