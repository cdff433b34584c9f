//! DescribeGroups: the state and the members of groups.

use bytes::Bytes;

use super::member::MemberRef;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The `authorized_operations` of a broker that does not tell them.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The ids of the groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeGroupsRequest(pub Vec<String>);

impl Decode for DescribeGroupsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        body.array("groups", |body| body.string("group_id")).map(Self)
    }
}

/// A group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DescribedGroup {
    /// Kafka's name of its state. A group that does not exist is `Dead`.
    pub state: &'static str,
    /// `consumer` for consumers.
    pub protocol_type: String,
    /// The assignor; empty unless the group is stable.
    pub protocol: String,
    /// The members.
    pub members: Vec<DescribedMember>,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its ids.
    pub member: MemberRef,
    /// What its client calls itself.
    pub client_id: String,
    /// Where it has connected from.
    pub client_host: String,
    /// Its subscription; empty unless the group is stable.
    pub metadata: Bytes,
    /// Its assignment; empty unless the group is stable.
    pub assignment: Bytes,
}

/// Each id with its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeGroupsResponse(pub Vec<(String, Result<DescribedGroup, ErrorCode>)>);

impl Encode for DescribeGroupsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        let refused = DescribedGroup::default();
        out.structs(&self.0, |out, (group_id, outcome)| {
            let group = outcome.as_ref().unwrap_or(&refused);
            out.outcome(outcome);
            out.string(group_id);
            out.string(group.state);
            out.string(&group.protocol_type);
            out.string(&group.protocol);
            out.structs(&group.members, |out, described| {
                out.string(&described.member.member_id);
                if version >= 4 {
                    out.nullable_string(described.member.instance_id.as_deref());
                }
                out.string(&described.client_id);
                out.string(&described.client_host);
                out.bytes(&described.metadata);
                out.bytes(&described.assignment);
            });
            if version >= 3 {
                out.i32(OPERATIONS_OMITTED);
            }
        });
    }
}
