//! AddOffsetsToTxn: a producer sends it before a TxnOffsetCommit.

use super::transactional::{decode_producer, error_of};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer, transactions::ProducerIdAndEpoch};

/// Adds a group to the producer's transaction, and begins one if none is open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddOffsetsToTxnRequest {
    /// The producer's `transactional.id`.
    pub transactional_id: String,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// The group.
    pub group_id: String,
}

impl Decode for AddOffsetsToTxnRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            transactional_id: body.string("transactional_id")?,
            producer: decode_producer(body)?,
            group_id: body.string("group_id")?,
        })
    }
}

/// The outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddOffsetsToTxnResponse(pub Result<(), ErrorCode>);

impl Encode for AddOffsetsToTxnResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        out.error(error_of(&self.0, version >= 2));
    }
}
