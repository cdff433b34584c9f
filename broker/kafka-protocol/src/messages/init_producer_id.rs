//! InitProducerId.

use super::transactional::{decode_producer, error_of};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer, transactions::ProducerIdAndEpoch};

/// Asks for the id and the epoch of an idempotent or transactional producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitProducerIdRequest {
    /// `None` for a producer without transactions.
    pub transactional_id: Option<String>,
    /// After this time, the coordinator aborts a transaction of the producer.
    pub timeout_ms: i32,
    /// A running producer names itself when it needs a new epoch.
    pub current: Option<ProducerIdAndEpoch>,
}

impl Decode for InitProducerIdRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let mut request = Self {
            transactional_id: body.nullable_string("transactional_id")?,
            timeout_ms: body.i32("transaction_timeout_ms")?,
            current: None,
        };
        if version >= 3 {
            let producer = decode_producer(body)?;
            request.current = (producer.producer_id >= 0).then_some(producer);
        }
        Ok(request)
    }
}

/// The producer's id and epoch, which are not negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitProducerIdResponse(pub Result<ProducerIdAndEpoch, ErrorCode>);

impl Encode for InitProducerIdResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        out.error(error_of(&self.0, version >= 4));
        out.i64(self.0.map_or(-1, |producer| producer.producer_id));
        out.i16(self.0.map_or(-1, |producer| producer.epoch));
    }
}
