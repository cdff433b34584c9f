//! The frame that precedes each batch in segments and in the journal. It holds the length, the log index and a checksum.

use std::{io, ops::Range};

use bytes::{Buf, BufMut};
use crc_fast::{CrcAlgorithm, Digest};
use felix_wire::{Batch, BatchHeader, HEADER_LEN, MAX_BATCH_BYTES, Offset};

/// Length of a frame in bytes: kind, length, log index, checksum.
pub(crate) const FRAME_LEN: usize = CHECKSUM_AT + 4;
/// The number of bytes that are needed to verify a frame. Its checksum also covers the header of its batch.
pub(crate) const CHECKED_LEN: usize = FRAME_LEN + HEADER_LEN;
/// No log gets this far. A stored log index above it is damage, because counting on from it could overflow.
pub const MAX_INDEX: u64 = u64::MAX / 2;
const CHECKSUM_AT: usize = 4 + 4 + 8;
/// The position of the base offset in a batch's header.
const BASE_OFFSET_AT: usize = 104;
const KIND_BATCH: u32 = 1;
/// Only the journal has frames of this kind.
const KIND_HARD_STATE: u32 = 2;
/// Only the header of a direct segment has frames of this kind.
const KIND_KEY: u32 = 3;

/// The random number that the frames of a direct segment depend on. No client knows it, and a recycled file gets a new one. So
/// neither a record nor the old contents of a file can pass for a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentKey(pub(crate) u64);

/// In a direct segment the kind holds 30 bits of the key. The checksum alone has only 32 bits, and the records in one file could
/// try 400,000 of its values. The first byte is never 0, so a frame never looks like padding.
fn kind_of_batch(key: Option<SegmentKey>) -> u32 {
    key.map_or(KIND_BATCH, |key| (key.0 >> 32) as u32 | 0x8000_0001)
}

/// The location of a frame in the log of a shard: a segment and a byte position in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    /// The first offset of the segment.
    pub(crate) segment: Offset,
    /// The byte position of the frame in the segment.
    pub(crate) position: u64,
}

impl Location {
    /// In a state file, this location tells recovery to discard all segments.
    pub(crate) const NOWHERE: Self = Self {
        segment: Offset::ZERO,
        position: u64::MAX,
    };

    pub(crate) const fn start_of(segment: Offset) -> Self {
        Self { segment, position: 0 }
    }

    pub(crate) const fn plus(self, bytes: usize) -> Self {
        Self {
            position: self.position + bytes as u64,
            ..self
        }
    }

    pub(crate) fn encode(self, out: &mut impl BufMut) {
        out.put_u64_le(self.segment.0);
        out.put_u64_le(self.position);
    }

    pub(crate) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            segment: Offset(bytes.try_get_u64_le().ok()?),
            position: bytes.try_get_u64_le().ok()?,
        })
    }
}

/// A batch with its log index and its location.
#[derive(Clone, Debug)]
pub(crate) struct FramedBatch {
    pub(crate) location: Location,
    pub(crate) index: u64,
    pub(crate) batch: Batch,
}

impl FramedBatch {
    /// The location of the next frame.
    pub(crate) fn after(&self) -> Location {
        self.location.plus(FRAME_LEN + self.batch.len())
    }

    /// Its frame in a segment with this key. Frames in the journal have no key.
    pub(crate) fn frame(&self, key: Option<SegmentKey>) -> [u8; FRAME_LEN] {
        encode(
            kind_of_batch(key),
            self.location,
            key,
            self.index,
            self.batch.bytes(),
        )
    }
}

/// The frame of a hard state. A hard state is shorter than a batch header, so the frame's checksum covers all of it.
pub(crate) fn of_hard_state(hard_state: &[u8]) -> [u8; FRAME_LEN] {
    encode(KIND_HARD_STATE, Location::default(), None, 0, hard_state)
}

/// The frame before a copy of the key in a segment's header.
pub(crate) fn of_key(location: Location, key: SegmentKey) -> [u8; FRAME_LEN] {
    encode(KIND_KEY, location, None, 0, &key.0.to_le_bytes())
}

fn encode(
    kind: u32,
    location: Location,
    key: Option<SegmentKey>,
    index: u64,
    body: &[u8],
) -> [u8; FRAME_LEN] {
    let mut frame = [0; FRAME_LEN];
    let mut out = &mut frame[..];
    out.put_u32_le(kind);
    out.put_u32_le(body.len() as u32);
    out.put_u64_le(index);
    let checksum = frame_checksum(location, key, &frame, body);
    frame[CHECKSUM_AT..].copy_from_slice(&checksum.to_le_bytes());
    frame
}

/// Returns the log index and the length of the batch if `bytes` begin with a frame that was written for `location` and `key`. A
/// frame of a later format is an error, so that recovery does not truncate it as a torn write.
pub(crate) fn decode(
    location: Location,
    key: Option<SegmentKey>,
    bytes: &[u8],
) -> io::Result<Option<(u64, usize)>> {
    let Some((frame, body)) = bytes.split_at_checked(FRAME_LEN) else {
        return Ok(None);
    };
    let mut fields = frame;
    let kind = fields.get_u32_le();
    let length = fields.get_u32_le() as usize;
    let index = fields.get_u64_le();
    // Check the length first. The checksum pads a short body with zeros, so it would also match a body whose trailing zeros are
    // missing.
    let Some(body) = body.get(..length.min(HEADER_LEN)) else {
        return Ok(None);
    };
    let is_possible_kind = if key.is_some() {
        kind == kind_of_batch(key)
    } else {
        kind != 0
    };
    if !is_possible_kind
        || length > MAX_BATCH_BYTES
        || fields.get_u32_le() != frame_checksum(location, key, frame, body)
    {
        return Ok(None);
    }
    if kind != kind_of_batch(key) {
        let message =
            format!("a frame of kind {kind} was written by a later version of the broker; use that version");
        return Err(io::Error::new(io::ErrorKind::Unsupported, message));
    }
    Ok((index <= MAX_INDEX).then_some((index, length)))
}

/// The header and the offsets of the batch whose frame [`decode`] has accepted at the beginning of `bytes`.
pub(crate) fn peek_batch(bytes: &[u8]) -> Option<(BatchHeader, Range<Offset>)> {
    let batch = bytes.get(FRAME_LEN..CHECKED_LEN)?;
    let header = BatchHeader::peek(batch)?;
    let base = (&batch[BASE_OFFSET_AT..]).get_u64_le();
    Some((header, Offset(base)..Offset(base.checked_add(header.offsets())?)))
}

/// The checksum covers the location, so that a copy of a frame (inside a record, or from a misdirected write) is not valid.
fn frame_checksum(location: Location, key: Option<SegmentKey>, frame: &[u8], body: &[u8]) -> u32 {
    const KEY_LEN: usize = size_of::<SegmentKey>();
    let mut covered = [0; KEY_LEN + size_of::<Location>() + CHECKSUM_AT + HEADER_LEN];
    let mut out = &mut covered[..];
    out.put_u64_le(key.map_or(0, |key| key.0));
    location.encode(&mut out);
    out.put_slice(&frame[..CHECKSUM_AT]);
    out.put_slice(&body[..body.len().min(HEADER_LEN)]);
    checksum(&covered[if key.is_some() { 0 } else { KEY_LEN }..])
}

/// CRC-32C.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame_of_kind(kind: u32, location: Location) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u32_le(kind);
        bytes.put_u32_le(4);
        bytes.put_u64_le(9);
        bytes.put_u32_le(frame_checksum(location, None, &bytes, b"body"));
        bytes.put_slice(b"body, and the next frame");
        bytes
    }

    #[test]
    fn a_frame_is_valid_only_at_its_own_location() {
        let location = Location::start_of(Offset(5));
        let bytes = frame_of_kind(KIND_BATCH, location);
        assert_eq!(decode(location, None, &bytes).unwrap(), Some((9, 4)));
        assert_eq!(decode(location.plus(1), None, &bytes).unwrap(), None);
        assert_eq!(decode(Location::start_of(Offset(6)), None, &bytes).unwrap(), None);
    }

    #[test]
    fn a_frame_is_valid_only_under_its_own_key() {
        let location = Location::start_of(Offset(5));
        let keys = [
            None,
            Some(SegmentKey(0)),
            Some(SegmentKey(1)),
            Some(SegmentKey(1 << 40)),
        ];
        for own in keys {
            let bytes = [
                &encode(kind_of_batch(own), location, own, 9, b"body")[..],
                b"body",
            ]
            .concat();
            for key in keys {
                assert_eq!(
                    decode(location, key, &bytes).unwrap(),
                    (key == own).then_some((9, 4))
                );
            }
        }
    }

    #[test]
    fn a_frame_of_a_later_version_is_not_taken_for_a_torn_one() {
        let error = decode(Location::default(), None, &frame_of_kind(2, Location::default())).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    }
}
