//! What a benchmark record carries: a header that lets every delivery be verified and timed, then a pattern that both ends
//! know.
//!
//! | bytes | field |
//! |---|---|
//! | 0..4 | lower half of the XXH3 of the rest of the header |
//! | 4..8 | run: tells this run's records from those of another publisher on the stream |
//! | 8..12 | publisher number |
//! | 12..16 | 0 |
//! | 16..24 | sequence of the record for its publisher, from 0 |
//! | 24..32 | intended send time, in ns of the clock that the ends share |
//!
//! All fields are little-endian. The header is part of the value: a payload of 256 bytes is 32 bytes of header and 224 of the pattern,
//! and a payload of 0 is the header alone. The pattern is pseudo-random, seeded by the run id, and differs between consecutive values.
//! So a subscriber knows every byte in advance and compares it, which finds what a checksum would find at a fraction of the cost.
//! Where compression is measured, the pattern is a piece of the [`events`](super::events) instead.

use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::events::Bodies;

/// Bytes of the header, and so the least length of a value.
pub const HEADER_BYTES: usize = 32;

/// How the messages of [pods](crate::pods) begin. They share the stream with the load, and subscribers skip them.
pub(crate) const MESSAGE_PREFIX: &[u8] = b"felix-bench pods message, JSON: ";

// The prefix takes the place of a header. Subscribers compare it only if the checksum fails, so ordinary records cost no more.
const _: () = assert!(MESSAGE_PREFIX.len() == HEADER_BYTES);

/// Total size of all patterns: small enough to stay in the processor's L1 cache beside the code that is measured.
const PATTERN_BYTES: usize = 16 << 10;

/// Minimum number of patterns, so that consecutive values differ.
const LEAST_PATTERNS: usize = 2;

/// The fields of a header.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stamp {
    /// Which run published it.
    pub run: u32,
    /// Which publisher of the run.
    pub publisher: u32,
    /// The publisher's own count, from 0.
    pub sequence: u64,
    /// When the record was meant to leave, in ns of the process's clock.
    pub intended_ns: u64,
}

/// Why a value is not one of ours.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum BadPayload {
    /// It has the wrong length, or its header or pattern was corrupted.
    Damaged,
    /// It seems intact, but belongs to another run.
    Foreign,
    /// It is a message from one pod to the others.
    Message,
}

/// What follows the header of a value.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub enum Content {
    /// Random bytes. They repeat within a batch, so they say nothing about a codec.
    #[default]
    Random,
    /// JSON, which compresses as real events do.
    Events,
}

/// The expected bytes of a run's values, apart from their headers.
pub struct Pattern {
    run: u32,
    length: usize,
    /// Bit mask that selects the pattern of a sequence number. The number of patterns is a power of two.
    mask: u64,
    /// The values, concatenated. The bytes at the positions of their headers are unused.
    values: Vec<u8>,
    /// Events are too many to be cloned for each publisher. With them, `values` is the room for one value.
    events: Option<Bodies>,
}

/// Produces the values of one publisher. Each overwrites the header of an earlier value with the same pattern, so nothing is copied
/// before it is sent, as in a program that already has its values. Only events are copied once.
pub struct Values {
    run: u32,
    publisher: u32,
    length: usize,
    mask: u64,
    values: Vec<u8>,
    events: Option<Bodies>,
}

impl Pattern {
    /// Generates the pattern for values of `length` bytes (at least [`HEADER_BYTES`]), divided among the publishers. It is the same in
    /// every process.
    pub fn new(run: u32, length: usize, publishers: usize) -> Arc<Self> {
        let fitting = (PATTERN_BYTES / (length * publishers)).max(LEAST_PATTERNS);
        let patterns = 1 << fitting.ilog2();
        let mut values = vec![0; length * patterns];
        StdRng::seed_from_u64(run.into()).fill_bytes(&mut values);
        Arc::new(Self {
            run,
            length,
            mask: patterns as u64 - 1,
            values,
            events: None,
        })
    }

    /// The same with [`Content::Events`].
    pub fn of_events(run: u32, length: usize, publishers: usize) -> Arc<Self> {
        Arc::new(Self {
            run,
            length,
            mask: 0,
            values: vec![0; length],
            events: Some(Bodies::new(length - HEADER_BYTES, publishers)),
        })
    }

    /// A publisher's values.
    pub fn values(&self, publisher: u32) -> Values {
        Values {
            run: self.run,
            publisher,
            length: self.length,
            mask: self.mask,
            values: self.values.clone(),
            events: self.events,
        }
    }

    /// Reads a value's stamp and checks each of its bytes.
    #[inline]
    pub fn read(&self, value: &[u8]) -> Result<Stamp, BadPayload> {
        let (header, body) = value
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or(BadPayload::Damaged)?;
        if checksum(&header[4..]) != u32_at(header, 0) {
            return Err(if header == MESSAGE_PREFIX {
                BadPayload::Message
            } else {
                BadPayload::Damaged
            });
        }
        let stamp = Stamp {
            run: u32_at(header, 4),
            publisher: u32_at(header, 8),
            sequence: u64_at(header, 16),
            intended_ns: u64_at(header, 24),
        };
        if stamp.run != self.run {
            return Err(BadPayload::Foreign);
        }
        let expected = match &self.events {
            Some(events) => events.of(stamp.publisher, stamp.sequence),
            None => &self.values[place(self.mask, self.length, stamp.sequence)][HEADER_BYTES..],
        };
        if body == expected {
            Ok(stamp)
        } else {
            Err(BadPayload::Damaged)
        }
    }
}

impl Values {
    /// The value of this sequence.
    #[inline]
    pub fn write(&mut self, sequence: u64, intended_ns: u64) -> &[u8] {
        let place = place(self.mask, self.length, sequence);
        let value = &mut self.values[place];
        if let Some(events) = &self.events {
            value[HEADER_BYTES..].copy_from_slice(events.of(self.publisher, sequence));
        }
        value[4..8].copy_from_slice(&self.run.to_le_bytes());
        value[8..12].copy_from_slice(&self.publisher.to_le_bytes());
        value[12..16].fill(0);
        value[16..24].copy_from_slice(&sequence.to_le_bytes());
        value[24..32].copy_from_slice(&intended_ns.to_le_bytes());
        let checksum = checksum(&value[4..HEADER_BYTES]);
        value[..4].copy_from_slice(&checksum.to_le_bytes());
        value
    }
}

/// Checksum of a stamp. It is verified for each record, so it has to be fast on short input.
fn checksum(stamp: &[u8]) -> u32 {
    XxHash3_64::oneshot(stamp) as u32
}

/// Position of the value, or the pattern, of a sequence number.
fn place(mask: u64, length: usize, sequence: u64) -> std::ops::Range<usize> {
    let begin = (sequence & mask) as usize * length;
    begin..begin + length
}

fn u32_at(header: &[u8; HEADER_BYTES], at: usize) -> u32 {
    let mut bytes = [0; 4];
    bytes.copy_from_slice(&header[at..at + 4]);
    u32::from_le_bytes(bytes)
}

fn u64_at(header: &[u8; HEADER_BYTES], at: usize) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&header[at..at + 8]);
    u64::from_le_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Kind = fn(u32, usize, usize) -> Arc<Pattern>;

    const KINDS: [Kind; 2] = [Pattern::new, Pattern::of_events];

    const SEQUENCE: u64 = 1 << 40;

    const STAMP: Stamp = Stamp {
        run: 7,
        publisher: 3,
        sequence: SEQUENCE,
        intended_ns: 123_456_789,
    };

    #[test]
    fn a_stamp_survives_at_every_length() {
        for length in [HEADER_BYTES, HEADER_BYTES + 1, 256, 4096, (1 << 20) - 1024] {
            for (pattern, publishers) in KINDS.into_iter().flat_map(|kind| [(kind, 1), (kind, 64)]) {
                let mut values = pattern(7, length, publishers).values(3);
                let value = values.write(SEQUENCE, STAMP.intended_ns);
                assert_eq!(value.len(), length);
                // Another process generates the same pattern by itself.
                assert_eq!(pattern(7, length, publishers).read(value), Ok(STAMP));
            }
        }
    }

    #[test]
    fn any_changed_byte_and_any_other_length_is_found() {
        for kind in KINDS {
            finds_changes(&kind(7, 100, 1));
        }
    }

    fn finds_changes(pattern: &Pattern) {
        let mut value = pattern.values(3).write(SEQUENCE, 5).to_vec();
        for at in 0..value.len() {
            value[at] ^= 1;
            assert_eq!(pattern.read(&value), Err(BadPayload::Damaged), "byte {at}");
            value[at] ^= 1;
        }
        for length in [0, 31, 99] {
            assert_eq!(pattern.read(&value[..length]), Err(BadPayload::Damaged));
        }
        value.push(0);
        assert_eq!(pattern.read(&value), Err(BadPayload::Damaged));
    }

    #[test]
    fn another_run_is_told_apart() {
        let value = Pattern::new(8, 100, 1).values(3).write(0, 5).to_vec();
        assert_eq!(Pattern::new(7, 100, 1).read(&value), Err(BadPayload::Foreign));
    }

    #[test]
    fn neighbours_differ() {
        for length in [256, 1 << 20] {
            let mut values = Pattern::new(7, length, 1).values(0);
            let one = values.write(SEQUENCE, 0).to_vec();
            assert_ne!(one[HEADER_BYTES..], values.write(SEQUENCE + 1, 0)[HEADER_BYTES..]);
        }
    }
}
