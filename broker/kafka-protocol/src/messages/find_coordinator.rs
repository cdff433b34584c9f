//! FindCoordinator: which broker coordinates a group or a transactional id.

use super::metadata::Broker;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, Writer};

/// From this version on, a request has several keys.
pub(crate) const FIRST_BATCHED_VERSION: i16 = 4;

/// Asks for the coordinator of groups or of transactional producers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindCoordinatorRequest {
    /// The ids of the groups, or the transactional ids. Exactly one before version 4.
    pub keys: Vec<String>,
    /// False if the keys are transactional ids.
    pub is_group: bool,
}

impl Decode for FindCoordinatorRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version >= FIRST_BATCHED_VERSION {
            let is_group = body.i8("key_type")? == 0;
            let keys = body.array("coordinator_keys", |body| body.string("key"))?;
            return Ok(Self { keys, is_group });
        }
        Ok(Self {
            keys: vec![body.string("key")?],
            is_group: version == 0 || body.i8("key_type")? == 0,
        })
    }
}

/// All keys have the same coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindCoordinatorResponse {
    /// The keys of the request.
    pub keys: Vec<String>,
    /// The broker as Metadata lists it, or why there is none.
    pub coordinator: Result<Broker, Refusal>,
}

impl FindCoordinatorResponse {
    fn encode_broker(&self, out: &mut Writer) {
        let broker = self.coordinator.as_ref();
        out.i32(broker.map_or(-1, |broker| broker.node_id));
        out.string(broker.map_or("", |broker| &broker.host));
        out.i32(broker.map_or(-1, |broker| broker.port.into()));
    }
}

impl Encode for FindCoordinatorResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= FIRST_BATCHED_VERSION {
            out.no_throttle();
            out.structs(&self.keys, |out, key| {
                out.string(key);
                self.encode_broker(out);
                out.outcome_with_message(&self.coordinator);
            });
        } else if version >= 1 {
            out.no_throttle();
            out.outcome_with_message(&self.coordinator);
            self.encode_broker(out);
        } else {
            let refusal = self.coordinator.as_ref().err();
            out.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
            self.encode_broker(out);
        }
    }
}
