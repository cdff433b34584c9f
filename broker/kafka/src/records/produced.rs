//! Checks the batch of a producer, and turns it into one that a shard takes.

use bytes::{Bytes, BytesMut};
use felix_wire::{
    BatchBuilder, FRAME_HEAD_LEN, HEADER_LEN, IncomingBatch, MAX_BATCH_RECORDS, MAX_KEY_BYTES, Nanos, Origin,
    PushError, needed_until,
};

use super::{
    BatchLimits, MAGIC, MAX_HEADERS, NANOS_PER_MILLI, at, checksum,
    compression::decompress,
    packing::{Content, KafkaHeader},
    varint,
};
use crate::{ErrorCode, Refusal};

/// The bits of the attributes that name the compression.
const COMPRESSION: u16 = 0b111;
/// The bits of a transaction's batches and markers.
const TRANSACTIONAL: u16 = 0b11_0000;
const NO_TIMESTAMP: i64 = -1;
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
    /// It has passed the checks of [`IncomingBatch::check`], apart from that of a record's size.
    pub batch: IncomingBatch,
    /// Whether any record has a key.
    pub has_keys: bool,
    /// Whether any record has a packed header.
    pub is_packed: bool,
    /// The latest [`needed_until`] of its records.
    pub needed_until: Option<Nanos>,
}

/// A record's distance from the batch's first one.
struct Deltas {
    timestamp: i64,
    offset: i64,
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
        if batch.attributes() & TRANSACTIONAL != 0 {
            return Err(invalid("Felix has no transactions; remove transactional.id"));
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
        self.attributes() & COMPRESSION != 0
    }

    /// Converts all records, or none. Those without a timestamp get `now`.
    pub fn convert(&self, origin: Origin, limits: BatchLimits, now: Nanos) -> Result<Converted, Refusal> {
        limits.check_batch(self.sent_bytes())?;
        let codec = self.attributes() & COMPRESSION;
        let records = decompress(codec, &self.0[at::RECORDS..], limits)?;
        let base_timestamp = i64::from_be_bytes(self.field(at::BASE_TIMESTAMP));
        let buffer = BytesMut::with_capacity(FRAME_HEAD_LEN + HEADER_LEN + records.len());
        let mut builder = BatchBuilder::new(buffer, limits.batch_bytes);
        let mut rest = &records[..];
        let mut content = Content::default();
        let mut has_keys = false;
        let mut is_packed = false;
        let mut latest = None;
        for index in 0..self.record_count() {
            let deltas = take_record(&mut rest, &mut content)
                .filter(|deltas| deltas.offset == i64::from(index))
                .ok_or_else(|| invalid(format!("record {index} of the batch is malformed")))?;
            let timestamp = timestamp(base_timestamp.saturating_add(deltas.timestamp), now)?;
            make_fit(&mut content, &limits)?;
            push(&mut builder, &content, timestamp, &limits, self.sent_bytes())?;
            has_keys |= content.key.is_some();
            is_packed |= !content.packed.is_empty();
            latest = latest.max(needed_until(content.stored_headers()));
        }
        let bytes = match builder.seal(origin) {
            Some(sealed) if rest.is_empty() => sealed.batch(),
            Some(_) | None => return Err(invalid("bytes follow the batch's last record")),
        };
        let batch = IncomingBatch::trust(without_slack(bytes)).map_err(|error| invalid(error.to_string()))?;
        Ok(Converted {
            batch,
            has_keys,
            is_packed,
            needed_until: latest,
        })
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

/// Takes a record from the front, and puts its parts into `content`, with at most one header more than [`MAX_HEADERS`].
#[inline]
fn take_record<'a>(rest: &mut &'a [u8], content: &mut Content<'a>) -> Option<Deltas> {
    // The first byte is the record's attributes, of which there are none.
    let fields = &mut varint::take_bytes(rest)??.get(1..)?;
    let deltas = Deltas {
        timestamp: varint::take(fields)?,
        offset: varint::take(fields)?,
    };
    content.key = varint::take_bytes(fields)?;
    content.value = varint::take_bytes(fields)?;
    content.headers.clear();
    content.packed.clear();
    for _ in 0..u64::try_from(varint::take(fields)?).ok()? {
        let name = str::from_utf8(varint::take_bytes(fields)??).ok()?;
        let value = varint::take_bytes(fields)?;
        if content.headers.len() <= MAX_HEADERS {
            content.headers.push(KafkaHeader { name, value });
        }
    }
    fields.is_empty().then_some(deltas)
}

/// Packs what Felix's record cannot hold, or refuses it.
#[inline]
fn make_fit(content: &mut Content<'_>, limits: &BatchLimits) -> Result<(), Refusal> {
    if content.headers.len() > MAX_HEADERS {
        return Err(invalid(format!("a record has at most {MAX_HEADERS} headers")));
    }
    if limits.is_compacted && content.has_long_key() {
        return Err(invalid(format!(
            "a key of a compacted topic has at most {MAX_KEY_BYTES} bytes"
        )));
    }
    if limits.may_pack {
        content.pack();
    } else if !content.fits() {
        return Err(invalid("a record needs a packed header"));
    }
    Ok(())
}

#[inline]
fn push(
    builder: &mut BatchBuilder,
    content: &Content<'_>,
    timestamp: Nanos,
    limits: &BatchLimits,
    sent_bytes: usize,
) -> Result<(), Refusal> {
    let headers = content.stored_headers();
    let size = content.key.map_or(0, <[u8]>::len)
        + content.value.map_or(0, <[u8]>::len)
        + headers
            .clone()
            .map(|header| header.name.len() + header.value.len())
            .sum::<usize>();
    limits.check_record(size, headers.clone(), sent_bytes)?;
    let pushed = match (content.key, content.value) {
        (Some(key), None) => builder.push_deletion(timestamp, key, headers),
        (key, value) => builder.push(timestamp, key, headers, value.unwrap_or_default()),
    };
    pushed.map(drop).map_err(|error| match error {
        PushError::Full | PushError::TooLarge { .. } => limits.batch_too_large(),
        PushError::Key | PushError::HeaderCount | PushError::HeaderName => invalid(error.to_string()),
    })
}

#[inline]
fn timestamp(millis: i64, now: Nanos) -> Result<Nanos, Refusal> {
    if millis == NO_TIMESTAMP {
        return Ok(now);
    }
    let nanos = millis.checked_mul(NANOS_PER_MILLI.cast_signed());
    nanos
        .and_then(|nanos| nanos.try_into().ok())
        .map(Nanos)
        .ok_or_else(|| {
            let message =
                format!("the timestamp {millis} is not between 1970 and 2262; give it in milliseconds");
            Refusal::new(ErrorCode::InvalidTimestamp, message)
        })
}

/// A ring counts the length of a batch, so its buffer must not be much larger. Small records shrink the most in Felix's format.
fn without_slack(bytes: Bytes) -> BytesMut {
    let bytes = BytesMut::from(bytes);
    if bytes.capacity() - bytes.len() > bytes.len() / 16 {
        return BytesMut::from(&bytes[..]);
    }
    bytes
}

fn invalid(message: impl Into<std::borrow::Cow<'static, str>>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRecord, message)
}

#[cfg(test)]
mod tests {
    use super::*;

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
