//! The frames with which a publisher keeps to a stream's rate limit. A batch that has to wait then waits at the client, where it
//! takes nothing of the connection's flow control window.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::Fields;
use crate::frame::DecodeError;

/// The rate limit that paces the publisher. It precedes [`PublishOpened`](crate::PublishOpened) if there is a limit, and follows
/// each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The limit, which all publishers of the shard share. `None` if there is none, or the stream sheds.
    pub bytes_per_second: Option<u64>,
}

impl RateLimit {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let bytes_per_second = Fields::new(body).u64("bytes per second")?;
        Ok(Self {
            bytes_per_second: (bytes_per_second > 0).then_some(bytes_per_second),
        })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.bytes_per_second.unwrap_or(0));
    }
}

/// A batch has reached the rate limit. The broker discards it and all later ones without an answer, until a [`Reserve`] comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// The limit.
    pub bytes_per_second: u64,
    /// The number of earlier batches whose answers are still to come.
    pub unanswered: u32,
}

impl Skipped {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            bytes_per_second: fields.u64("bytes per second")?,
            unanswered: fields.u32("unanswered")?,
        })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.bytes_per_second);
        out.put_u32_le(self.unanswered);
    }
}

/// Asks the broker to charge the next batches to the rate limit before they are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The size of these batches together, with their headers.
    pub bytes: u32,
}

impl Reserve {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let bytes = Fields::new(body).u32("bytes")?;
        Ok(Self { bytes })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u32_le(self.bytes);
    }
}
