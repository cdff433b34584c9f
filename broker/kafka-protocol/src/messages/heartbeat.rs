//! Heartbeat: a member keeps its session, and learns of a rebalance.

use super::member::Membership;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// Shows that a member runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatRequest(pub Membership);

impl Decode for HeartbeatRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Membership::decode(body, version >= 3).map(Self)
    }
}

/// Whether the member may go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatResponse(pub Result<(), ErrorCode>);

impl Encode for HeartbeatResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        out.outcome(&self.0);
    }
}
