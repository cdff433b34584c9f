//! JoinGroup: a member enters the next generation of its group.

use bytes::Bytes;

use super::member::MemberRef;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// An assignor that a member supports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    /// Such as `range` or `cooperative-sticky`.
    pub name: String,
    /// What the group's leader needs to know of the member: for a consumer, its subscription.
    pub metadata: Bytes,
}

impl Protocol {
    /// The metadata is copied, because it outlives the request.
    pub(crate) fn decode(body: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            name: body.string("name")?,
            metadata: Bytes::copy_from_slice(&body.bytes("metadata")?),
        })
    }
}

/// Asks to be a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JoinGroupRequest {
    /// The group.
    pub group_id: String,
    /// The member is removed after this time without a heartbeat.
    pub session_timeout_ms: i32,
    /// How long a rebalance waits for the member.
    pub rebalance_timeout_ms: i32,
    /// The member.
    pub member: MemberRef,
    /// `consumer` for consumers.
    pub protocol_type: String,
    /// The preferred one first.
    pub protocols: Vec<Protocol>,
    /// Whether the client understands `MemberIdRequired`.
    pub takes_id_first: bool,
    /// Whether the client understands [`JoinGroupResponse::skips_assignment`].
    pub can_skip_assignment: bool,
}

impl Decode for JoinGroupRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let group_id = body.string("group_id")?;
        let session_timeout_ms = body.i32("session_timeout_ms")?;
        Ok(Self {
            group_id,
            session_timeout_ms,
            rebalance_timeout_ms: match version {
                0 => session_timeout_ms,
                _ => body.i32("rebalance_timeout_ms")?,
            },
            member: MemberRef::decode(body, version >= 5)?,
            protocol_type: body.string("protocol_type")?,
            protocols: body.structs("protocols", Protocol::decode)?,
            takes_id_first: version >= 4,
            can_skip_assignment: version >= 9,
        })
    }
}

/// The generation that a member has entered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGroupResponse {
    /// Why the member has not joined.
    pub error: ErrorCode,
    /// The generation.
    pub generation: i32,
    /// That of the request; `None` with an error.
    pub protocol_type: Option<String>,
    /// The assignor that the group uses.
    pub protocol: String,
    /// The id of the member that computes the assignment.
    pub leader: String,
    /// Tells a static leader that has restarted that the assignment stays.
    pub skips_assignment: bool,
    /// The id of this member.
    pub member_id: String,
    /// For the leader, all members with their metadata.
    pub members: Vec<(MemberRef, Bytes)>,
}

impl JoinGroupResponse {
    /// The response for a member that has not joined.
    pub const fn refused(error: ErrorCode, member_id: String) -> Self {
        Self {
            error,
            generation: -1,
            protocol_type: None,
            protocol: String::new(),
            leader: String::new(),
            skips_assignment: false,
            member_id,
            members: Vec::new(),
        }
    }
}

impl Encode for JoinGroupResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 2 {
            out.no_throttle();
        }
        out.error(self.error);
        out.i32(self.generation);
        if version >= 7 {
            out.nullable_string(self.protocol_type.as_deref());
        }
        let has_protocol = version < 7 || self.error == ErrorCode::None;
        out.nullable_string(has_protocol.then_some(self.protocol.as_str()));
        out.string(&self.leader);
        if version >= 9 {
            out.bool(self.skips_assignment);
        }
        out.string(&self.member_id);
        out.structs(&self.members, |out, (member, metadata)| {
            out.string(&member.member_id);
            if version >= 5 {
                out.nullable_string(member.instance_id.as_deref());
            }
            out.bytes(metadata);
        });
    }
}
