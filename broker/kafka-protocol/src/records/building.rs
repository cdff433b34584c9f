//! Turns the records of Kafka's format into a batch of Felix's.
//!
//! A stored payload is read with this code too, and has to give the batch that it gave when it was produced. So what this code makes of
//! a record is part of the stored format.

use bytes::{Bytes, BytesMut};
use felix_wire::{
    BatchBuilder, FRAME_HEAD_LEN, MAX_KEY_BYTES, MISREAD_DELIVER_AT, Nanos, Origin, PushError,
    has_misread_deliver_at, needed_until,
};

use super::{
    BatchLimits, MAX_HEADERS, NANOS_PER_MILLI, invalid,
    packing::{Content, KafkaHeader},
    varint,
};
use crate::{ErrorCode, Refusal};

pub(super) const NO_TIMESTAMP: i64 = -1;

/// The records of a batch without compression, and what its header says about them.
pub(super) struct Records<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) count: u32,
    pub(super) base_timestamp: i64,
    /// The size of the batch as it was sent.
    pub(super) sent_bytes: usize,
}

/// A sealed batch, and what was found in its records.
pub(super) struct Built {
    pub(super) bytes: Bytes,
    pub(super) has_keys: bool,
    pub(super) needed_until: Option<Nanos>,
}

/// A record's distance from the batch's first one.
struct Deltas {
    timestamp: i64,
    offset: i64,
}

impl Records<'_> {
    /// Converts all records or none, in a buffer for a batch of `capacity` bytes. Those without a timestamp get `now`.
    pub(super) fn build(
        &self,
        capacity: usize,
        origin: Origin,
        limits: &BatchLimits,
        now: Nanos,
    ) -> Result<Built, Refusal> {
        let buffer = BytesMut::with_capacity(FRAME_HEAD_LEN + capacity);
        let mut builder = BatchBuilder::new(buffer, limits.batch_bytes);
        let mut rest = self.bytes;
        let mut content = Content::default();
        let mut has_keys = false;
        let mut latest = None;
        for index in 0..self.count {
            let deltas = take_record(&mut rest, &mut content)
                .filter(|deltas| deltas.offset == i64::from(index))
                .ok_or_else(|| invalid(format!("record {index} of the batch is malformed")))?;
            let timestamp = timestamp(self.base_timestamp.saturating_add(deltas.timestamp), now)?;
            make_fit(&mut content, limits)?;
            push(&mut builder, &content, timestamp, limits, self.sent_bytes)?;
            has_keys |= content.key.is_some();
            if has_misread_deliver_at(content.stored_headers()) {
                return Err(invalid(MISREAD_DELIVER_AT));
            }
            latest = latest.max(needed_until(content.stored_headers()));
        }
        match builder.seal(origin) {
            Some(sealed) if rest.is_empty() => Ok(Built {
                bytes: sealed.batch(),
                has_keys,
                needed_until: latest,
            }),
            Some(_) | None => Err(invalid("bytes follow the batch's last record")),
        }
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
    content.pack();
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
