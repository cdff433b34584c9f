//! The frames of a publisher's QUIC stream: opening it, and the acks for its batches. The batches themselves travel in publish
//! frames, whose body is the batch and nothing else.

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_text};
use crate::compressed::{Codec, Compression};
use crate::error::ErrorCode;
use crate::frame::DecodeError;
use crate::ids::{Incarnation, Offset, ProducerEpoch, ProducerId, Sequence, ShardId};
use crate::limits::MAX_ACKS_PER_FRAME;
use crate::name::StreamName;
use crate::route::Owner;

/// Opens a publisher on one shard. Batches may follow without waiting for the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenPublish {
    /// The stream.
    pub stream: StreamName,
    /// The shard.
    pub shard: ShardId,
    /// The producer; every batch on this QUIC stream carries the same.
    pub producer: ProducerId,
    /// The producer's epoch; every batch on this QUIC stream carries the same.
    pub epoch: ProducerEpoch,
    /// Batches of this epoch were sent on an earlier QUIC stream, so one with sequence 0 may be stored already.
    pub sent_before: bool,
    /// The sequence after the last batch of this epoch that was acknowledged as a duplicate, or 0. Duplicates leave nothing in the
    /// log, so a new leader would wait for their sequences.
    pub answered: Sequence,
    /// The number of shards among which all batches on this QUIC stream were placed. With 0, no growth concerns the publisher.
    pub shards: u32,
}

impl OpenPublish {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            stream: fields.stream_name()?,
            shard: ShardId(fields.u32("shard")?),
            producer: ProducerId(fields.u128("producer id")?),
            epoch: ProducerEpoch(fields.u32("producer epoch")?),
            sent_before: fields.flag("sent before")?,
            answered: Sequence(fields.trailing(Fields::u64, "answered")?),
            shards: fields.trailing(Fields::u32, "shards")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        out.put_u32_le(self.shard.0);
        out.put_u128_le(self.producer.0);
        out.put_u32_le(self.epoch.0);
        out.put_u8(self.sent_before.into());
        if self.answered > Sequence(0) || self.shards > 0 {
            out.put_u64_le(self.answered.0);
        }
        if self.shards > 0 {
            out.put_u32_le(self.shards);
        }
    }
}

/// The publisher is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishOpened {
    /// The stream's current incarnation. If it has changed, what was not acknowledged in the former one is gone or unknown, and the
    /// producer starts again from sequence 0 with a higher epoch.
    pub incarnation: Incarnation,
    /// Largest batch in bytes that the stream takes, header included.
    pub max_batch_bytes: u32,
    /// Largest record in bytes (key, headers and value) that the broker takes.
    pub max_record_bytes: u32,
    /// The broker that leads the shard; `None` from a broker without peers.
    pub owner: Option<Owner>,
    /// Brokers always set it, because a client of 0.7.0 would otherwise send no record with an id.
    pub knows_ids: bool,
    /// How many ids the shard remembers; 0 if it takes none.
    pub deduplication_window: u32,
    /// The age in seconds at which the stream removes records; 0 if it has none that binds `deliver_at`.
    pub retention_seconds: u64,
    /// How the stream's publishers are to compress. A codec that this version does not know is read as none.
    pub compression: Option<Compression>,
    /// Whether the stream is compacted.
    pub is_compacted: bool,
    /// Brokers always set it, because a client of 0.7.0 would otherwise send no [condition](crate::Frame::Condition).
    pub knows_conditions: bool,
}

impl PublishOpened {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            incarnation: Incarnation(fields.u128("incarnation")?),
            max_batch_bytes: fields.u32("max batch bytes")?,
            max_record_bytes: fields.u32("max record bytes")?,
            owner: Owner::decode_optional(&mut fields)?,
            knows_ids: fields.trailing(Fields::flag, "knows ids")?,
            deduplication_window: fields.trailing(Fields::u32, "deduplication window")?,
            retention_seconds: fields.trailing(Fields::u64, "retention")?,
            compression: Codec::from_wire(fields.trailing(Fields::u8, "compression")?)
                .and_then(Codec::compression),
            is_compacted: fields.trailing(Fields::flag, "compacted")?,
            knows_conditions: fields.trailing(Fields::flag, "knows conditions")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(self.incarnation.0);
        out.put_u32_le(self.max_batch_bytes);
        out.put_u32_le(self.max_record_bytes);
        let has_compacted = self.is_compacted || self.knows_conditions;
        let has_codec = self.compression.is_some() || has_compacted;
        let has_limits = self.deduplication_window > 0 || self.retention_seconds > 0 || has_codec;
        match &self.owner {
            Some(owner) => owner.encode(out),
            None if self.knows_ids || has_limits => Owner::encode_none(out),
            None => {}
        }
        if self.knows_ids || has_limits {
            out.put_u8(self.knows_ids.into());
        }
        if has_limits {
            out.put_u32_le(self.deduplication_window);
            out.put_u64_le(self.retention_seconds);
        }
        if has_codec {
            let codec = self.compression.map(Compression::codec);
            out.put_u8(codec.map_or(0, Codec::to_wire));
        }
        if has_compacted {
            out.put_u8(self.is_compacted.into());
        }
        if self.knows_conditions {
            out.put_u8(1);
        }
    }
}

/// The stream's rate limit delays this publisher's batches. The broker repeats the frame about once a second while that lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttled {
    /// The limit, which all publishers of the shard share.
    pub bytes_per_second: u64,
}

impl Throttled {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let bytes_per_second = Fields::new(body).u64("bytes per second")?;
        Ok(Self { bytes_per_second })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.bytes_per_second);
    }
}

/// The durability of a stored batch. A level that this version does not know is read as the next weaker one that it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reached {
    /// In the leader's memory. A stream with a sync interval syncs it later.
    InMemory,
    /// Synced to the leader's disk.
    Synced,
    /// Synced to the disks of a majority of the shard's replicas.
    Quorum,
}

/// A batch is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The offset of its first record; the others follow one by one.
    pub base_offset: Offset,
    /// Its durability.
    pub reached: Reached,
    /// Another batch has stored a record with the same id. The offset is that record's.
    pub duplicate: bool,
    /// The shard of that record, if it was stored before a growth has moved its key. Only a shard below 128 can be a parent.
    pub ancestor: Option<u8>,
}

impl Ack {
    const fn flags(self) -> u8 {
        match self.ancestor {
            Some(shard) => IN_ANCESTOR | shard,
            None if self.duplicate => DUPLICATE,
            None => 0,
        }
    }
}

/// A batch is not stored, or that is unknown; the code's kind says which.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker refused the batch: {code} (detail {detail})")]
pub struct Refusal {
    /// Why.
    pub code: ErrorCode,
    /// A number whose meaning the code's description gives; otherwise 0.
    pub detail: u64,
}

impl Refusal {
    /// The refusal of a batch with a condition, whose client may publish but not subscribe.
    pub const CONDITION_FORBIDDEN: Self = Self {
        code: ErrorCode::Forbidden,
        detail: 1,
    };
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self { code, detail: 0 }
    }
}

/// The ack or refusal of one batch.
pub type AckEntry = Result<Ack, Refusal>;

/// Acks and refusals, at most [`MAX_ACKS_PER_FRAME`]: the n-th entry on a QUIC stream belongs to the n-th publish frame on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acks(Vec<AckEntry>);

/// Length of an entry in bytes: code `u16` (0 for an ack), reached `u8`, flags `u8`, offset or detail `u64`.
const ENTRY_LEN: usize = 12;
/// The flag for [`Ack::duplicate`].
const DUPLICATE: u8 = 1;
/// The flag for a duplicate with an [`Ack::ancestor`], whose number takes the other bits.
const IN_ANCESTOR: u8 = 0x80;

impl Acks {
    /// The first entries, as many as a frame holds; the others stay in `entries`.
    pub fn take_from(entries: &mut Vec<AckEntry>) -> Self {
        let left = if entries.len() > MAX_ACKS_PER_FRAME {
            entries.split_off(MAX_ACKS_PER_FRAME)
        } else {
            Vec::new()
        };
        Self(core::mem::replace(entries, left))
    }

    /// The entries, in the order of their batches.
    pub fn into_entries(self) -> Vec<AckEntry> {
        self.0
    }

    pub(crate) fn decode(mut body: Bytes) -> Result<Self, DecodeError> {
        let limit = MAX_ACKS_PER_FRAME * ENTRY_LEN;
        if body.len() > limit {
            return Err(DecodeError::TooLong {
                field: "acks",
                bytes: body.len(),
                limit,
            });
        }
        if !body.len().is_multiple_of(ENTRY_LEN) {
            return Err(DecodeError::Truncated { field: "acks" });
        }
        let mut entries = Vec::with_capacity(body.len() / ENTRY_LEN);
        while body.len() >= ENTRY_LEN {
            entries.push(decode_entry(&mut body)?);
        }
        Ok(Self(entries))
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        for entry in &self.0 {
            let (code, reached, number) = match entry {
                Ok(ack) => (0, reached_to_wire(ack.reached), ack.base_offset.0),
                Err(refusal) => (refusal.code.to_wire(), 0, refusal.detail),
            };
            out.put_u16_le(code);
            out.put_u8(reached);
            out.put_u8(entry.map_or(0, Ack::flags));
            out.put_u64_le(number);
        }
    }
}

/// The wire values of [`Reached`]. The numbers between them are free for future levels, which are read as the next lower one.
const IN_MEMORY: u8 = 16;
const SYNCED: u8 = 32;
const QUORUM: u8 = 48;

fn decode_entry(body: &mut Bytes) -> Result<AckEntry, DecodeError> {
    let code = body.get_u16_le();
    let reached = body.get_u8();
    let flags = body.get_u8();
    let number = body.get_u64_le();
    if code != 0 {
        return Ok(Err(Refusal {
            code: ErrorCode::from_wire(code),
            detail: number,
        }));
    }
    let reached = match reached {
        QUORUM.. => Reached::Quorum,
        SYNCED.. => Reached::Synced,
        IN_MEMORY.. => Reached::InMemory,
        _ => return Err(DecodeError::Value { field: "reached" }),
    };
    Ok(Ok(Ack {
        base_offset: Offset(number),
        reached,
        duplicate: flags & (DUPLICATE | IN_ANCESTOR) != 0,
        ancestor: flags.checked_sub(IN_ANCESTOR),
    }))
}

const fn reached_to_wire(reached: Reached) -> u8 {
    match reached {
        Reached::InMemory => IN_MEMORY,
        Reached::Synced => SYNCED,
        Reached::Quorum => QUORUM,
    }
}
