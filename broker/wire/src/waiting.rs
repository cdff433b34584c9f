//! The frame that tells a subscription or a member that an open transaction holds it up.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::Fields;
use crate::frame::DecodeError;

/// The reader has got all records before the shard's oldest open transaction, and waits for the end of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// For how many milliseconds the transaction has been open in the shard; 0 if the wait is over.
    pub open_ms: u64,
}

impl Waiting {
    /// The reader no longer waits for the transaction that it was told of.
    pub const OVER: Self = Self { open_ms: 0 };

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            open_ms: Fields::new(body).u64("open for")?,
        })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.open_ms);
    }
}
