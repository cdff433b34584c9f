//! The fields by which requests name a member of a group.

use crate::{DecodeError, Reader};

/// Names a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberRef {
    /// What the coordinator has called it; empty before its first join.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
}

impl MemberRef {
    pub(super) fn decode(body: &mut Reader, has_instance: bool) -> Result<Self, DecodeError> {
        Ok(Self {
            member_id: body.string("member_id")?,
            instance_id: if has_instance {
                body.nullable_string("group_instance_id")?
            } else {
                None
            },
        })
    }
}

/// Names a member in one generation of its group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Membership {
    /// The group.
    pub group_id: String,
    /// Negative in the commit of a client that is no member.
    pub generation: i32,
    /// The member.
    pub member: MemberRef,
}

impl Membership {
    pub(super) fn decode(body: &mut Reader, has_instance: bool) -> Result<Self, DecodeError> {
        Ok(Self {
            group_id: body.string("group_id")?,
            generation: body.i32("generation_id")?,
            member: MemberRef::decode(body, has_instance)?,
        })
    }
}
