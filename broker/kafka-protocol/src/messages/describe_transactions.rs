//! DescribeTransactions: what the coordinator knows of some transactional ids.

use super::by_topic::ByTopic;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer, transactions::ProducerIdAndEpoch};

/// The transactional ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeTransactionsRequest(pub Vec<String>);

impl Decode for DescribeTransactionsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        body.array("transactional_ids", |body| body.string("transactional_id"))
            .map(Self)
    }
}

/// The last transaction of an id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedTransaction {
    /// Kafka's name of its state.
    pub state: &'static str,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// Milliseconds since 1970. `None` unless it is unfinished.
    pub started_at_ms: Option<i64>,
    /// The id's current producer.
    pub producer: ProducerIdAndEpoch,
    /// The partitions of an unfinished transaction.
    pub topics: ByTopic<()>,
}

/// Each id of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeTransactionsResponse(pub Vec<(String, Result<DescribedTransaction, ErrorCode>)>);

impl Encode for DescribeTransactionsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        let unknown = DescribedTransaction {
            state: "",
            timeout_ms: 0,
            started_at_ms: None,
            producer: ProducerIdAndEpoch {
                producer_id: -1,
                epoch: -1,
            },
            topics: Vec::new(),
        };
        out.no_throttle();
        out.structs(&self.0, |out, (transactional_id, outcome)| {
            let described = outcome.as_ref().unwrap_or(&unknown);
            out.outcome(outcome);
            out.string(transactional_id);
            out.string(described.state);
            out.i32(described.timeout_ms);
            out.i64(described.started_at_ms.unwrap_or(-1));
            out.i64(described.producer.producer_id);
            out.i16(described.producer.epoch);
            out.structs(&described.topics, |out, topic| {
                out.string(&topic.name);
                out.array(&topic.partitions, |out, (index, ())| out.i32(*index));
            });
        });
    }
}
