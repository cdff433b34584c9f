//! Where the shards of a cluster are: the owner that the answer to an opening names, and the frame that tells of a change.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_text};
use crate::frame::DecodeError;
use crate::ids::ShardId;
use crate::limits::MAX_SHARDS;
use crate::name::StreamName;

/// The feature bit of [`Routes`].
pub const FEATURE_ROUTES: u64 = 1 << 2;

/// The broker that leads a shard.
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
    /// Reads the owner at the end of a body. One with an empty id is none, so that later versions can add fields behind it.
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
}

/// Shards have another owner. A broker sends this on the first stream without being asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routes {
    /// The stream.
    pub stream: StreamName,
    /// The new owner.
    pub owner: Owner,
    /// The shards that it has got, at most [`MAX_SHARDS`].
    pub shards: Vec<ShardId>,
}

impl Routes {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let stream = fields.stream_name()?;
        let owner = Owner::decode(&mut fields)?;
        let count = fields.u16("shards")?;
        if u32::from(count) > MAX_SHARDS {
            return Err(DecodeError::Value { field: "shards" });
        }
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
