//! SyncGroup: the leader sends the assignment, and each member gets its part.

use bytes::Bytes;

use super::member::Membership;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The protocol that a member takes its group to have. Versions before 5 name none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AssumedProtocol {
    /// `consumer` for consumers.
    pub protocol_type: Option<String>,
    /// The assignor.
    pub name: Option<String>,
}

impl AssumedProtocol {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version < 5 {
            return Ok(Self::default());
        }
        Ok(Self {
            protocol_type: body.nullable_string("protocol_type")?,
            name: body.nullable_string("protocol_name")?,
        })
    }

    pub(crate) fn matches(&self, protocol_type: &str, name: &str) -> bool {
        self.protocol_type
            .as_ref()
            .is_none_or(|assumed| assumed == protocol_type)
            && self.name.as_ref().is_none_or(|assumed| assumed == name)
    }
}

/// Asks for a member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupRequest {
    /// The member.
    pub membership: Membership,
    /// What JoinGroup has told the member.
    pub protocol: AssumedProtocol,
    /// From the leader, the assignment of each member id.
    pub assignments: Vec<(String, Bytes)>,
}

impl Decode for SyncGroupRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            membership: Membership::decode(body, version >= 3)?,
            protocol: AssumedProtocol::decode(body, version)?,
            assignments: body.structs("assignments", |body| {
                // The copy outlives the request.
                let member_id = body.string("member_id")?;
                Ok((member_id, Bytes::copy_from_slice(&body.bytes("assignment")?)))
            })?,
        })
    }
}

/// The protocol of the request, and the member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupResponse(pub Result<(AssumedProtocol, Bytes), ErrorCode>);

impl Encode for SyncGroupResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        out.outcome(&self.0);
        let (protocol, assignment) = self.0.clone().unwrap_or_default();
        if version >= 5 {
            out.nullable_string(protocol.protocol_type.as_deref());
            out.nullable_string(protocol.name.as_deref());
        }
        out.bytes(&assignment);
    }
}
