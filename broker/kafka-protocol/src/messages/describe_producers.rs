//! DescribeProducers: the producers that have an open transaction in a partition.

use super::by_topic::{self, ByTopic};
use crate::{Decode, DecodeError, Encode, Reader, Refusal, Writer, transactions::ProducerIdAndEpoch};

/// The partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeProducersRequest(pub ByTopic<()>);

impl Decode for DescribeProducersRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self(by_topic::decode_numbers(body)?.unwrap_or_default()))
    }
}

/// A producer with an open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// The sequence of its last record, or -1.
    pub last_sequence: i32,
    /// When the transaction began in the partition, in milliseconds since 1970. Tools compute its age from that.
    pub timestamp: i64,
    /// The offset at which the transaction began.
    pub start_offset: i64,
}

/// The producers of each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeProducersResponse(pub ByTopic<Result<Vec<ActiveProducer>, Refusal>>);

impl Encode for DescribeProducersResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        by_topic::encode(out, &self.0, |out, outcome| {
            out.outcome_with_message(outcome);
            out.structs(outcome.as_deref().unwrap_or_default(), |out, active| {
                out.i64(active.producer.producer_id);
                out.i32(active.producer.epoch.into());
                out.i32(active.last_sequence);
                out.i64(active.timestamp);
                // The coordinator has no epoch.
                out.i32(-1);
                out.i64(active.start_offset);
            });
        });
    }
}
