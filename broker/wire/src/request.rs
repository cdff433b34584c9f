//! The frames of request and reply. A requester is a publisher whose QUIC stream also carries the replies.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::Fields;
use crate::frame::DecodeError;
use crate::ids::Offset;
use crate::publish::OpenPublish;

/// The name of the one group that gets a stream's requests.
pub const RESPONDERS_GROUP: &str = "responders";

/// Opens a requester on one shard. The response is [`PublishOpened`](crate::PublishOpened).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenRequest {
    /// How long the requester waits for each reply, in milliseconds. Not 0.
    pub timeout_ms: u32,
    /// The fields of an ordinary publisher.
    pub publish: OpenPublish,
}

impl OpenRequest {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            timeout_ms: fields.positive_u32("timeout")?,
            publish: OpenPublish::decode(fields.rest())?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.timeout_ms);
        self.publish.encode(out);
    }
}

/// The reply to a request. From a member it also acknowledges the record, and counts as a [`Settle`](crate::Settle) frame. The
/// requester gets it after the ack that gave the request its offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The offset of the request.
    pub offset: Offset,
    /// The payload.
    pub value: Bytes,
}

impl Reply {
    /// Length of the body in bytes without the value.
    pub const FIXED_LEN: usize = 8;

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            offset: Offset(fields.u64("offset")?),
            value: fields.rest(),
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.offset.0);
        out.put_slice(&self.value);
    }
}

/// The shard has dropped requests that the responders could not have answered in time. None of them was carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shed {
    /// The offset of the first request.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
}

impl Shed {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            from: Offset(fields.u64("from")?),
            to: Offset(fields.u64("to")?),
        })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.from.0);
        out.put_u64_le(self.to.0);
    }
}
