//! The frame that tells a subscription of a compacted stream which snapshot it reads.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::Fields;
use crate::frame::DecodeError;
use crate::ids::Offset;

/// The next deliveries come from a snapshot. A record that it leaves out was replaced by one below its horizon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The subscriber may lack keys until it has reached this offset.
    pub horizon: Offset,
    /// What the subscriber sends as [`Subscribe::first_horizon`](crate::Subscribe::first_horizon) from now on.
    pub first_horizon: Offset,
}

impl Snapshot {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            horizon: Offset(fields.u64("horizon")?),
            first_horizon: Offset(fields.u64("first horizon")?),
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.horizon.0);
        out.put_u64_le(self.first_horizon.0);
    }
}
