//! AddPartitionsToTxn: a producer sends it before a transaction's first batch for a partition.

use super::{
    by_topic::{self, ByTopic},
    transactional::{decode_producer, error_of},
};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer, transactions::ProducerIdAndEpoch};

/// Adds partitions to the producer's transaction, and begins one if none is open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddPartitionsToTxnRequest {
    /// The producer's `transactional.id`.
    pub transactional_id: String,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// The partitions.
    pub topics: ByTopic<()>,
}

impl Decode for AddPartitionsToTxnRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            transactional_id: body.string("transactional_id")?,
            producer: decode_producer(body)?,
            topics: by_topic::decode_numbers(body)?.unwrap_or_default(),
        })
    }
}

/// The outcome for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddPartitionsToTxnResponse(pub ByTopic<Result<(), ErrorCode>>);

impl Encode for AddPartitionsToTxnResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        by_topic::encode(out, &self.0, |out, outcome| {
            out.error(error_of(outcome, version >= 2))
        });
    }
}
