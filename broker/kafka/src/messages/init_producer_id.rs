//! InitProducerId.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// Asks for the id of an idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitProducerIdRequest {
    /// Whether the producer has a transactional id.
    pub is_transactional: bool,
}

impl Decode for InitProducerIdRequest {
    /// The former id is not read. As in Kafka, a producer without transactions always gets a new one.
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        let id = body.nullable_string("transactional_id")?;
        Ok(Self {
            is_transactional: id.is_some(),
        })
    }
}

/// A new id, whose epoch is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitProducerIdResponse {
    /// It is not negative.
    pub producer_id: Result<i64, ErrorCode>,
}

impl Encode for InitProducerIdResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        out.error(self.producer_id.err().unwrap_or(ErrorCode::None));
        out.i64(self.producer_id.unwrap_or(-1));
        out.i16(self.producer_id.map_or(-1, |_| 0));
    }
}
