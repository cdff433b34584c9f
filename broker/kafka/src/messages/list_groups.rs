//! ListGroups: the groups that one broker coordinates.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// It has no fields in these versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListGroupsRequest;

impl Decode for ListGroupsRequest {
    fn decode(_: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self)
    }
}

/// The id and the protocol type of each group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListGroupsResponse(pub Result<Vec<(String, String)>, ErrorCode>);

impl Encode for ListGroupsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        out.outcome(&self.0);
        let groups = self.0.as_deref().unwrap_or_default();
        out.array(groups, |out, (group_id, protocol_type)| {
            out.string(group_id);
            out.string(protocol_type);
        });
    }
}
