//! The frames of a QUIC stream that reads the latest record of one key.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_bytes, put_text};
use crate::condition::Version;
use crate::frame::DecodeError;
use crate::ids::{Incarnation, Nanos, ShardId};
use crate::name::StreamName;
use crate::route::Owner;

/// Maximum length of the key of a [`Get`] in bytes. The frame has to fit into [`MAX_REQUEST_BYTES`](crate::MAX_REQUEST_BYTES).
pub const MAX_GET_KEY_BYTES: usize = 2048;

/// Asks for the latest record of a key in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Get {
    /// The stream.
    pub stream: StreamName,
    /// The shard.
    pub shard: ShardId,
    /// The incarnation in the metadata by which the client has chosen the shard.
    pub incarnation: Incarnation,
    /// The number of shards in that metadata.
    pub shards: u32,
    /// Whether a growth has moved the key away from this shard. The leader then makes sure that the shard takes no more records of it.
    pub has_moved: bool,
    /// The key, of at most [`MAX_GET_KEY_BYTES`].
    pub key: Bytes,
    /// Whether the client asks every shard, as it has to where Kafka's producers choose the shards of their keys.
    pub asks_all_shards: bool,
}

impl Get {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            stream: fields.stream_name()?,
            shard: ShardId(fields.u32("shard")?),
            incarnation: Incarnation(fields.u128("incarnation")?),
            shards: fields.positive_u32("shards")?,
            has_moved: fields.flag("has moved")?,
            key: fields.bytes("key", MAX_GET_KEY_BYTES)?,
            asks_all_shards: fields.trailing(Fields::flag, "asks all shards")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        out.put_u32_le(self.shard.0);
        out.put_u128_le(self.incarnation.0);
        out.put_u32_le(self.shards);
        out.put_u8(self.has_moved.into());
        put_bytes(out, &self.key, MAX_GET_KEY_BYTES);
        if self.asks_all_shards {
            out.put_u8(1);
        }
    }
}

/// The response to a [`Get`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetResponse {
    /// The end of the shard, from which the leader has searched.
    pub version: Version,
    /// Whether a [`Deliver`](crate::Deliver) frame with the record follows.
    pub has_record: bool,
    /// Whether the search has passed lost records, among which the key may have had a later one.
    pub is_after_gap: bool,
    /// Whether the shard has no record of the key, and retention or a deletion has removed its oldest records.
    pub lacks_oldest: bool,
    /// Whether the record is so old that compaction may have given its batch the append time of a later record.
    pub is_compacted: bool,
    /// The broker that leads the shard; `None` from a broker without peers.
    pub owner: Option<Owner>,
    /// None of the records that it [lacks](Self::lacks_oldest) was appended after this time. 0 if the broker does not say.
    pub removed_until: Nanos,
}

impl GetResponse {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let version = Version::read(&mut fields)?;
        let has_record = fields.flag("has record")?;
        let is_after_gap = fields.flag("after gap")?;
        let lacks_oldest = fields.flag("lacks oldest")?;
        // Brokers of 0.7.0 may set this byte, which means nothing any more.
        fields.flag("is latest")?;
        Ok(Self {
            version,
            has_record,
            is_after_gap,
            lacks_oldest,
            is_compacted: fields.flag("is compacted")?,
            owner: Owner::decode_optional(&mut fields)?,
            removed_until: Nanos(fields.trailing(Fields::u64, "removed until")?),
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        self.version.encode(out);
        out.put_u8(self.has_record.into());
        out.put_u8(self.is_after_gap.into());
        out.put_u8(self.lacks_oldest.into());
        out.put_u8(0);
        out.put_u8(self.is_compacted.into());
        match &self.owner {
            Some(owner) => owner.encode(out),
            None => Owner::encode_none(out),
        }
        if self.removed_until > Nanos(0) {
            out.put_u64_le(self.removed_until.0);
        }
    }
}
