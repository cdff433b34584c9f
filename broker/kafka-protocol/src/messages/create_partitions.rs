//! CreatePartitions, which gives topics more partitions.

use crate::{Decode, DecodeError, Encode, Reader, Refusal, Writer};

/// The topics that should grow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatePartitionsRequest {
    /// What each topic should become.
    pub topics: Vec<NewPartitions>,
    /// Whether the broker only checks the request.
    pub validate_only: bool,
}

/// One topic of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewPartitions {
    /// The topic's name.
    pub name: String,
    /// The new total, which includes the present partitions.
    pub count: i32,
    /// Whether the client has chosen the brokers of the new partitions.
    pub has_assignments: bool,
}

impl Decode for CreatePartitionsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        let assignment = |body: &mut Reader| body.array("broker_ids", |body| body.i32("broker_id").map(drop));
        let topics = body.structs("topics", |body| {
            let name = body.string("name")?;
            let count = body.i32("count")?;
            let assignments = body.nullable_structs("assignments", assignment)?;
            Ok(NewPartitions {
                name,
                count,
                has_assignments: assignments.is_some_and(|all| !all.is_empty()),
            })
        })?;
        body.i32("timeout_ms")?;
        let validate_only = body.bool("validate_only")?;
        Ok(Self {
            topics,
            validate_only,
        })
    }
}

/// The outcome for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatePartitionsResponse(pub Vec<(String, Result<(), Refusal>)>);

impl Encode for CreatePartitionsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        out.structs(&self.0, |out, (name, outcome)| {
            out.string(name);
            out.outcome_with_message(outcome);
        });
    }
}
