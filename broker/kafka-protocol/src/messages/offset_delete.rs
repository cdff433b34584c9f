//! OffsetDelete: removes some committed offsets of a group.

use super::by_topic::{self, ByTopic};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// Removes committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetDeleteRequest {
    /// The group.
    pub group_id: String,
    /// The partitions.
    pub topics: ByTopic<()>,
}

impl Decode for OffsetDeleteRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            group_id: body.string("group_id")?,
            topics: by_topic::decode(body, |_| Ok(()))?,
        })
    }
}

/// The outcome for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetDeleteResponse(pub Result<ByTopic<Result<(), ErrorCode>>, ErrorCode>);

impl Encode for OffsetDeleteResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.outcome(&self.0);
        out.no_throttle();
        match &self.0 {
            Ok(topics) => by_topic::encode(out, topics, Writer::outcome),
            Err(_) => out.empty_array(),
        }
    }
}
