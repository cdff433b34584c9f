//! DescribeAcls, CreateAcls and DeleteAcls. They are refused as by a Kafka without an authorizer, which consoles expect.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

const MESSAGE: &str = "Felix has no ACLs; rights are rules in spec.access of a FelixStream or FelixCluster";

/// Its filter is not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescribeAclsRequest;

impl Decode for DescribeAclsRequest {
    fn decode(_: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self)
    }
}

/// The number of ACLs or filters in a CreateAcls or DeleteAcls, which have the same fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeAclsRequest(pub usize);

impl Decode for ChangeAclsRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let acls = body.structs("acls", |body| {
            body.i8("resource_type")?;
            body.nullable_string("resource_name")?;
            if version >= 1 {
                body.i8("pattern_type")?;
            }
            body.nullable_string("principal")?;
            body.nullable_string("host")?;
            body.i8("operation")?;
            body.i8("permission_type").map(drop)
        })?;
        Ok(Self(acls.len()))
    }
}

/// The refusal of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AclsResponse {
    /// Of DescribeAcls.
    Describe,
    /// Of CreateAcls.
    Create(ChangeAclsRequest),
    /// Of DeleteAcls.
    Delete(ChangeAclsRequest),
}

impl Encode for AclsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        let refuse = |out: &mut Writer, has_list: bool| {
            out.error(ErrorCode::SecurityDisabled);
            out.string(MESSAGE);
            if has_list {
                out.empty_array();
            }
        };
        out.no_throttle();
        match *self {
            Self::Describe => refuse(out, true),
            Self::Create(ChangeAclsRequest(count)) => out.structs(0..count, |out, _| refuse(out, false)),
            Self::Delete(ChangeAclsRequest(count)) => out.structs(0..count, |out, _| refuse(out, true)),
        }
    }
}
