//! FindCoordinator: which broker coordinates a group.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, Writer};

/// Asks for the coordinator of a group or of a transactional producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindCoordinatorRequest {
    /// The id of the group, or the transactional id.
    pub key: String,
    /// False if the key is a transactional id.
    pub is_group: bool,
}

impl Decode for FindCoordinatorRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            key: body.string("key")?,
            is_group: version == 0 || body.i8("key_type")? == 0,
        })
    }
}

/// The coordinator, or why there is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FindCoordinatorResponse {
    /// The broker as Metadata lists it.
    Found {
        /// Its node id.
        node_id: i32,
        /// Its host.
        host: String,
        /// Its port.
        port: i32,
    },
    /// An error with its message.
    Refused(Refusal),
}

impl Encode for FindCoordinatorResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        let (error, message, node_id, host, port) = match self {
            Self::Found { node_id, host, port } => (ErrorCode::None, None, *node_id, host.as_str(), *port),
            Self::Refused(refusal) => (refusal.code, Some(&*refusal.message), -1, "", -1),
        };
        if version >= 1 {
            out.no_throttle();
        }
        out.error(error);
        if version >= 1 {
            out.nullable_string(message);
        }
        out.i32(node_id);
        out.string(host);
        out.i32(port);
    }
}
