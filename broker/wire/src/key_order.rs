//! The frames with which a member of an ordered group keeps the order of each key by itself.

use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::{codec::Fields, frame::DecodeError, ids::Offset};

/// What a member of an ordered group asks of a shard. It precedes the member's claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberOptions {
    /// The member can keep the order of each key. The shard agrees with [`Frame::KeyOrder`](crate::Frame::KeyOrder).
    pub key_order: bool,
    /// The member wants to get [`Frame::NewHolder`](crate::Frame::NewHolder).
    pub new_holder: bool,
}

impl MemberOptions {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            key_order: fields.flag("key order")?,
            new_holder: fields.flag("new holder")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.key_order.into());
        out.put_u8(self.new_holder.into());
    }
}

/// How a member treats a record that may have killed other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Like any other.
    #[default]
    None,
    /// It sends [`BeginJob`], and waits for the response.
    Announced,
    /// The same, and it has no other job until this one has ended.
    Alone,
}

/// The conditions under which a member may begin some records of the next `jobs` frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobTerms {
    /// The records.
    pub offsets: Range<Offset>,
    /// What is left of their delay after a failure.
    pub delay_ms: u32,
    /// Whether they may have killed other members.
    pub isolation: Isolation,
    /// The shard has accepted the member's claim, so they belong to jobs that have begun already.
    pub is_claimed: bool,
}

impl JobTerms {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let field = "isolation";
        Ok(Self {
            offsets: Offset(fields.u64("from")?)..Offset(fields.u64("to")?),
            delay_ms: fields.u32("delay")?,
            isolation: match fields.u8(field)? {
                0 => Isolation::None,
                1 => Isolation::Announced,
                2 => Isolation::Alone,
                _ => return Err(DecodeError::Value { field }),
            },
            is_claimed: fields.flag("claimed")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.offsets.start.0);
        out.put_u64_le(self.offsets.end.0);
        out.put_u32_le(self.delay_ms);
        out.put_u8(self.isolation as u8);
        out.put_u8(self.is_claimed.into());
    }
}

/// The member is about to begin an isolated record. The shard responds with the same frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BeginJob {
    /// The record.
    pub offset: Offset,
}

impl BeginJob {
    /// How many of these frames may wait for their responses on one QUIC stream.
    pub const MAX_UNANSWERED: usize = 16;

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let offset = Offset(Fields::new(body).u64("offset")?);
        Ok(Self { offset })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.offset.0);
    }
}

/// Of the keys whose first record has failed, is slow or is not due yet, the one with the most records at the member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StuckKey {
    /// That first record.
    pub offset: Offset,
    /// The key's records at the member; 0 if no key is stuck.
    pub records: u32,
    /// The member's other keys of the shard are fewer than it could work on at once.
    pub is_idle: bool,
    /// The member has no room for more records of the shard.
    pub is_full: bool,
    /// The first [`Self::MAX_KEY_BYTES`] of the key. It is empty for records without a key.
    pub key: Bytes,
}

impl StuckKey {
    /// A longer key is cut.
    pub const MAX_KEY_BYTES: usize = 128;

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let frame = Self {
            offset: Offset(fields.u64("offset")?),
            records: fields.u32("records")?,
            is_idle: fields.flag("idle")?,
            is_full: fields.flag("full")?,
            key: Bytes::new(),
        };
        let length = usize::from(fields.u8("key length")?);
        let rest = fields.rest();
        let key = rest
            .get(..length)
            .filter(|key| key.len() <= Self::MAX_KEY_BYTES)
            .ok_or(DecodeError::Value { field: "key length" })?;
        // The shard keeps the key, which must not keep the buffer of the QUIC stream.
        Ok(Self {
            key: Bytes::copy_from_slice(key),
            ..frame
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let length = self.key.len().min(Self::MAX_KEY_BYTES);
        out.put_u64_le(self.offset.0);
        out.put_u32_le(self.records);
        out.put_u8(self.is_idle.into());
        out.put_u8(self.is_full.into());
        out.put_u8(length as u8);
        out.put_slice(&self.key[..length]);
    }
}
