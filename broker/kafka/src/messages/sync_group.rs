//! SyncGroup: the leader sends the assignment, and each member gets its part.

use bytes::Bytes;

use super::member::Membership;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// Asks for a member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupRequest {
    /// The member.
    pub membership: Membership,
    /// From the leader, the assignment of each member id.
    pub assignments: Vec<(String, Bytes)>,
}

impl Decode for SyncGroupRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            membership: Membership::decode(body, version >= 3)?,
            assignments: body.array("assignments", |body| {
                // The copy outlives the request.
                let member_id = body.string("member_id")?;
                Ok((member_id, Bytes::copy_from_slice(&body.bytes("assignment")?)))
            })?,
        })
    }
}

/// The member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupResponse(pub Result<Bytes, ErrorCode>);

impl Encode for SyncGroupResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        out.outcome(&self.0);
        out.bytes(&self.0.clone().unwrap_or_default());
    }
}
