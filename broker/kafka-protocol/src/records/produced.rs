//! Checks the batch of a producer, and turns it into one that a shard takes.

use bytes::{Bytes, BytesMut};
use felix_wire::{HEADER_LEN, IncomingBatch, MAX_BATCH_RECORDS, Nanos, Origin};

use super::{
    BatchLimits, CONTROL, MAGIC, NANOS_PER_MILLI, Payload, TRANSACTIONAL, at,
    building::Records,
    checksum,
    compression::{Failure, NONE, decompress},
    invalid,
};
use crate::{ErrorCode, Refusal};

/// The bits of the attributes that name the compression.
const COMPRESSION: u16 = 0b111;
/// No client sends a batch again after this many nanoseconds. The defaults of those that give up at all are at most five minutes.
const RETRIED_FOR: u64 = 15 * 60 * 1000 * NANOS_PER_MILLI;
/// By how many nanoseconds a client's clock may be ahead of the broker's.
const CLOCK_SKEW: u64 = 250 * NANOS_PER_MILLI;

/// A producer's batch whose header and checksum are good.
#[derive(Debug)]
pub struct RecordBatch<'a>(&'a [u8]);

/// What the batch of an idempotent producer says about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    /// The id from InitProducerId.
    pub id: u64,
    /// The producer raises it by itself, and then begins at sequence 0.
    pub epoch: u16,
    /// The sequence of the first record; see [`widen_sequence`](crate::widen_sequence).
    pub sequence: u32,
}

/// A batch in Felix's format.
#[derive(Debug)]
pub struct Converted {
    /// It is plain, and has passed the checks of [`IncomingBatch::check`], apart from that of a record's size.
    pub batch: IncomingBatch,
    /// Whether the batch can be stored as it was compressed.
    pub payload: Payload,
    /// Whether any record has a key.
    pub has_keys: bool,
    /// The latest [`needed_until`](felix_wire::needed_until) of its records.
    pub needed_until: Option<Nanos>,
}

impl<'a> RecordBatch<'a> {
    /// Reads the records of one partition of a Produce request, which have to be one batch.
    pub fn check(bytes: &'a [u8]) -> Result<Self, Refusal> {
        if bytes.get(at::MAGIC).is_some_and(|magic| *magic != MAGIC) {
            let message = "only record batches of format 2 are taken; use a client for Kafka 0.11 or later";
            return Err(Refusal::new(ErrorCode::UnsupportedForMessageFormat, message));
        }
        let batch = Self(bytes);
        if bytes.len() < at::RECORDS
            || u32::from_be_bytes(batch.field(at::LENGTH)) as usize != bytes.len() - at::LEADER_EPOCH
        {
            return Err(invalid("the records of a partition have to be exactly one batch"));
        }
        if batch.field(at::CHECKSUM) != checksum(bytes) {
            return Err(Refusal::new(
                ErrorCode::CorruptMessage,
                "the batch's checksum does not match",
            ));
        }
        if batch.attributes() & u16::from(CONTROL) != 0 {
            return Err(invalid(
                "a producer may not send a control batch; end a transaction with EndTxn",
            ));
        }
        if batch.is_transactional() && batch.producer().is_none() {
            return Err(invalid(
                "a transactional batch needs a producer id, an epoch and a sequence",
            ));
        }
        let last_delta = u32::from_be_bytes(batch.field(at::LAST_OFFSET_DELTA));
        if batch.record_count().checked_sub(1) != Some(last_delta) {
            return Err(invalid(
                "the batch is empty, or its count differs from its offsets",
            ));
        }
        if batch.record_count() > MAX_BATCH_RECORDS {
            let message = format!("a batch has at most {MAX_BATCH_RECORDS} records; lower batch.size");
            return Err(Refusal::new(ErrorCode::MessageTooLarge, message));
        }
        Ok(batch)
    }

    /// Whether it belongs to a transaction. It then has a [`Self::producer`].
    pub fn is_transactional(&self) -> bool {
        self.attributes() & u16::from(TRANSACTIONAL) != 0
    }

    /// `None` unless the producer is idempotent.
    pub fn producer(&self) -> Option<Producer> {
        Some(Producer {
            id: i64::from_be_bytes(self.field(at::PRODUCER_ID)).try_into().ok()?,
            epoch: i16::from_be_bytes(self.field(at::PRODUCER_EPOCH))
                .try_into()
                .ok()?,
            sequence: i32::from_be_bytes(self.field(at::BASE_SEQUENCE))
                .try_into()
                .ok()?,
        })
    }

    /// Whether the batch was made after `time`, and so is no retry of one that was stored by then. That is so if `time` is long ago,
    /// or if the first record has a later timestamp. A timestamp in the future shows nothing.
    pub fn is_newer_than(&self, time: Nanos, now: Nanos) -> bool {
        if now.0.saturating_sub(time.0) >= RETRIED_FOR {
            return true;
        }
        let millis = u64::try_from(i64::from_be_bytes(self.field(at::BASE_TIMESTAMP))).unwrap_or(0);
        let made = millis.saturating_mul(NANOS_PER_MILLI).saturating_sub(CLOCK_SKEW);
        time.0 < made && made <= now.0
    }

    /// Its size as it was sent.
    const fn sent_bytes(&self) -> usize {
        self.0.len()
    }

    /// Whether the conversion may take much longer than the batch's size suggests.
    pub fn is_compressed(&self) -> bool {
        self.codec() != NONE
    }

    /// Converts all records, or none. Those without a timestamp get `now`.
    pub fn convert(&self, origin: Origin, limits: BatchLimits, now: Nanos) -> Result<Converted, Refusal> {
        limits.check_batch(self.sent_bytes())?;
        let payload = &self.0[at::RECORDS..];
        let decompressed = decompress(self.codec(), payload, limits.batch_bytes)
            .map_err(|failure| refusal(&failure, &limits))?;
        let records = Records {
            bytes: &decompressed.records,
            count: self.record_count(),
            base_timestamp: i64::from_be_bytes(self.field(at::BASE_TIMESTAMP)),
            sent_bytes: self.sent_bytes(),
        };
        let built = records.build(HEADER_LEN + records.bytes.len(), origin, &limits, now)?;
        let batch =
            IncomingBatch::trust(without_slack(built.bytes)).map_err(|error| invalid(error.to_string()))?;
        Ok(Converted {
            payload: Payload::decide(
                self.codec(),
                payload,
                &decompressed,
                &batch,
                limits.keeps_payloads,
            ),
            batch,
            has_keys: built.has_keys,
            needed_until: built.needed_until,
        })
    }

    fn codec(&self) -> u8 {
        (self.attributes() & COMPRESSION) as u8
    }

    fn attributes(&self) -> u16 {
        u16::from_be_bytes(self.field(at::ATTRIBUTES))
    }

    fn record_count(&self) -> u32 {
        u32::from_be_bytes(self.field(at::RECORD_COUNT))
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        self.0[at..].first_chunk().copied().unwrap_or([0; N])
    }
}

fn refusal(failure: &Failure, limits: &BatchLimits) -> Refusal {
    match failure {
        Failure::UnknownCodec(_) => Refusal::new(ErrorCode::UnsupportedCompressionType, failure.to_string()),
        Failure::TooLarge => limits.batch_too_large(),
        // Not `CorruptMessage`, which clients retry: the checksum has shown that the producer made these bytes.
        Failure::Damaged(_) => invalid(failure.to_string()),
    }
}

/// A ring counts the length of a batch, so its buffer must not be much larger. Small records shrink the most in Felix's format.
fn without_slack(bytes: Bytes) -> BytesMut {
    let bytes = BytesMut::from(bytes);
    if bytes.capacity() - bytes.len() > bytes.len() / 16 {
        return BytesMut::from(&bytes[..]);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::building::NO_TIMESTAMP;

    #[test]
    fn a_batch_is_new_by_its_timestamp_or_by_the_time_that_has_passed() {
        let at_second = |second: u64| Nanos(second * 1000 * NANOS_PER_MILLI);
        let is_new = |timestamp: i64, now| {
            let mut bytes = [0; at::RECORDS];
            bytes[at::BASE_TIMESTAMP..][..8].copy_from_slice(&timestamp.to_be_bytes());
            RecordBatch(&bytes).is_newer_than(at_second(100), at_second(now))
        };
        assert!(is_new(101_000, 110) && is_new(110_200, 110));
        for unclear in [NO_TIMESTAMP, 99_000, 100_200, 111_000, i64::MAX] {
            assert!(!is_new(unclear, 110), "{unclear}");
            assert!(is_new(unclear, 1000), "{unclear}");
        }
    }
}
