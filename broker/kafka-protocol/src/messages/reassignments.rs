//! AlterPartitionReassignments and ListPartitionReassignments.

use super::by_topic::{self, ByTopic};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, Writer};

/// For each partition the node ids of its new replicas, or `None` to cancel its reassignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterReassignmentsRequest(pub ByTopic<Option<Vec<i32>>>);

impl Decode for AlterReassignmentsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        body.i32("timeout_ms")?;
        by_topic::decode(body, |body| {
            body.nullable_array("replicas", |body| body.i32("replica"))
        })
        .map(Self)
    }
}

/// The outcome for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterReassignmentsResponse(pub ByTopic<Result<(), Refusal>>);

impl Encode for AlterReassignmentsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        encode_success(out);
        by_topic::encode(out, &self.0, |out, outcome| out.outcome_with_message(outcome));
    }
}

/// Its partitions do not matter, because none is ever being reassigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListReassignmentsRequest;

impl Decode for ListReassignmentsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        body.i32("timeout_ms")?;
        by_topic::decode_numbers(body).map(|_| Self)
    }
}

/// An empty list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListReassignmentsResponse;

impl Encode for ListReassignmentsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        encode_success(out);
        out.empty_array();
    }
}

fn encode_success(out: &mut Writer) {
    out.no_throttle();
    out.error(ErrorCode::None);
    out.nullable_string(None);
}
