//! DeleteGroups: removes groups without members, with their committed offsets.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The ids of the groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteGroupsRequest(pub Vec<String>);

impl Decode for DeleteGroupsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        body.array("groups_names", |body| body.string("group_id"))
            .map(Self)
    }
}

/// The outcome for each id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteGroupsResponse(pub Vec<(String, Result<(), ErrorCode>)>);

impl Encode for DeleteGroupsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        out.structs(&self.0, |out, (group_id, outcome)| {
            out.string(group_id);
            out.outcome(outcome);
        });
    }
}
