//! Routing information: which broker leads a shard, and the frames that announce changes.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_text};
use crate::frame::DecodeError;
use crate::ids::{Incarnation, ShardId, Term};
use crate::limits::MAX_SHARDS;
use crate::name::StreamName;

/// The broker that leads a shard. The protocol calls the leader its owner.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Owner {
    /// Its id, as in its [`Welcome`](crate::Welcome).
    pub broker_id: String,
    /// Where clients reach it, as `host:port`.
    pub address: String,
    /// A name that its certificate carries. Empty for the name that the client checks already.
    pub server_name: String,
}

impl Owner {
    /// Reads the owner at the end of a body. An empty id stands for no owner, so that later versions can add fields after it.
    pub(crate) fn decode_optional(fields: &mut Fields) -> Result<Option<Self>, DecodeError> {
        if fields.is_at_end() {
            return Ok(None);
        }
        Ok(Some(Self::decode(fields)?).filter(|owner| !owner.broker_id.is_empty()))
    }

    fn decode(fields: &mut Fields) -> Result<Self, DecodeError> {
        Ok(Self {
            broker_id: fields.text("broker id")?,
            address: fields.text("address")?,
            server_name: fields.text("certificate name")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, &self.broker_id);
        put_text(out, &self.address);
        put_text(out, &self.server_name);
    }

    /// Writes the empty texts that stand for no owner, so that later fields can follow.
    pub(crate) fn encode_none(out: &mut BytesMut) {
        ["", "", ""].into_iter().for_each(|text| put_text(out, text));
    }
}

/// Shards have another leader. A broker sends this unsolicited on the control stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routes {
    /// The stream.
    pub stream: StreamName,
    /// The new leader.
    pub owner: Owner,
    /// The shards that it has got, at most [`MAX_SHARDS`].
    pub shards: Vec<ShardId>,
}

impl Routes {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let stream = fields.stream_name()?;
        let owner = Owner::decode(&mut fields)?;
        let count = shard_count(&mut fields)?;
        let shards = (0..count).map(|_| fields.u32("shard").map(ShardId));
        Ok(Self {
            stream,
            owner,
            shards: shards.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        self.owner.encode(out);
        let shards = self.shards.iter().take(MAX_SHARDS as usize);
        out.put_u16_le(shards.len() as u16);
        for shard in shards {
            out.put_u32_le(shard.0);
        }
    }
}

fn shard_count(fields: &mut Fields) -> Result<u16, DecodeError> {
    let count = fields.u16("shards")?;
    if u32::from(count) > MAX_SHARDS {
        return Err(DecodeError::Value { field: "shards" });
    }
    Ok(count)
}

/// A broker leads shards of a quorum stream. Any broker sends this unsolicited on the control stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaders {
    /// The stream.
    pub stream: StreamName,
    /// Its incarnation. Terms of different incarnations cannot be compared.
    pub incarnation: Incarnation,
    /// The leader.
    pub owner: Owner,
    /// At most [`MAX_SHARDS`] shards, each with the term in which the leader was elected.
    pub shards: Vec<(ShardId, Term)>,
}

impl Leaders {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            stream: fields.stream_name()?,
            incarnation: Incarnation(fields.u128("incarnation")?),
            owner: Owner::decode(&mut fields)?,
            shards: (0..shard_count(&mut fields)?)
                .map(|_| Ok((ShardId(fields.u32("shard")?), Term(fields.u64("term")?))))
                .collect::<Result<_, DecodeError>>()?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        out.put_u128_le(self.incarnation.0);
        self.owner.encode(out);
        let shards = self.shards.iter().take(MAX_SHARDS as usize);
        out.put_u16_le(shards.len() as u16);
        for (shard, term) in shards {
            out.put_u32_le(shard.0);
            out.put_u64_le(term.0);
        }
    }
}

/// Which brokers are alive. A broker sends this unsolicited on the control stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brokers {
    /// The sender and the brokers whose heartbeats it receives, at most 255. The list is empty if they are no majority.
    pub living: Vec<Owner>,
}

impl Brokers {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let living = (0..fields.u8("brokers")?).map(|_| Owner::decode(&mut fields));
        Ok(Self {
            living: living.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let living = self.living.iter().take(u8::MAX.into());
        out.put_u8(living.len() as u8);
        living.for_each(|broker| broker.encode(out));
    }
}
