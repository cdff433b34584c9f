//! EndTxn.

use super::transactional::{decode_producer, error_of};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer, transactions::ProducerIdAndEpoch};

/// Commits or aborts the producer's transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndTxnRequest {
    /// The producer's `transactional.id`.
    pub transactional_id: String,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// False for an abort.
    pub commits: bool,
}

impl Decode for EndTxnRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            transactional_id: body.string("transactional_id")?,
            producer: decode_producer(body)?,
            commits: body.bool("committed")?,
        })
    }
}

/// The outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTxnResponse(pub Result<(), ErrorCode>);

impl Encode for EndTxnResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        out.error(error_of(&self.0, version >= 2));
    }
}
