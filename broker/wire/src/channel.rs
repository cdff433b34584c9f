//! The frames of a shared QUIC stream, which carries the batches of many shards. Each shard's publisher has a *channel* there.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::Fields;
use crate::error::ErrorCode;
use crate::frame::DecodeError;
use crate::publish::OpenPublish;

/// The number of a channel. The client chooses it, and uses it only once on a QUIC stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ChannelId(pub u32);

impl ChannelId {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        Fields::new(body).u32("channel").map(Self)
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u32_le(self.0);
    }
}

/// Opens a publisher on a channel. As the first frame of a QUIC stream, it makes that a shared one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenChannel {
    /// The new channel.
    pub channel: ChannelId,
    /// Its publisher.
    pub publish: OpenPublish,
}

impl OpenChannel {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            channel: ChannelId(fields.u32("channel")?),
            publish: OpenPublish::decode(fields.rest())?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        self.channel.encode(out);
        self.publish.encode(out);
    }
}

/// The publisher needs a QUIC stream of its own. The broker discards the channel's further batches without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evicted {
    /// The channel.
    pub channel: ChannelId,
    /// The number of earlier batches whose answers are still to come.
    pub unanswered: u32,
}

impl Evicted {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            channel: ChannelId(fields.u32("channel")?),
            unanswered: fields.u32("unanswered")?,
        })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        self.channel.encode(out);
        out.put_u32_le(self.unanswered);
    }
}

/// The broker ends a channel at once, as a reset ends a QUIC stream. The outcome of its unanswered batches is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResetChannel {
    /// The channel.
    pub channel: ChannelId,
    /// Why.
    pub code: ErrorCode,
}

impl ResetChannel {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            channel: ChannelId(fields.u32("channel")?),
            code: ErrorCode::from_wire(fields.u16("code")?),
        })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        self.channel.encode(out);
        out.put_u16_le(self.code.to_wire());
    }
}
