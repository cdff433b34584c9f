//! LeaveGroup: a member leaves, or an admin client removes static members.

use super::member::MemberRef;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// Removes members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveGroupRequest {
    /// The group.
    pub group_id: String,
    /// Exactly one before version 3.
    pub members: Vec<MemberRef>,
}

impl Decode for LeaveGroupRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            group_id: body.string("group_id")?,
            members: if version >= 3 {
                body.structs("members", |body| {
                    let member = MemberRef::decode(body, true)?;
                    if version >= 5 {
                        body.nullable_string("reason")?;
                    }
                    Ok(member)
                })?
            } else {
                vec![MemberRef::decode(body, false)?]
            },
        })
    }
}

/// A member with its outcome.
pub type Left = (MemberRef, Result<(), ErrorCode>);

/// The outcome for each member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveGroupResponse(pub Result<Vec<Left>, ErrorCode>);

impl Encode for LeaveGroupResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        let members = self.0.as_deref().unwrap_or_default();
        match members {
            [(_, outcome)] if version < 3 => out.outcome(outcome),
            _ => out.outcome(&self.0),
        }
        if version >= 3 {
            out.structs(members, |out, (member, outcome)| {
                out.string(&member.member_id);
                out.nullable_string(member.instance_id.as_deref());
                out.outcome(outcome);
            });
        }
    }
}
