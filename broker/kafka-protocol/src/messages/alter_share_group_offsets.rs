//! AlterShareGroupOffsets: moves a share group to given offsets, or creates it there.

use super::by_topic::{self, ByTopic};
use crate::{Decode, DecodeError, Encode, Reader, Refusal, TopicId, Writer};

/// Sets where a share group goes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterShareGroupOffsetsRequest {
    /// The group.
    pub group_id: String,
    /// The offset of the next record in each partition.
    pub topics: ByTopic<i64>,
}

impl Decode for AlterShareGroupOffsetsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            group_id: body.string("group_id")?,
            topics: by_topic::decode(body, |body| body.i64("start_offset"))?,
        })
    }
}

/// What has become of the request in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlteredTopic {
    /// The topic's name.
    pub name: String,
    /// Its id.
    pub id: TopicId,
    /// The indices of the partitions that the request has named.
    pub partitions: Vec<i32>,
    /// The outcome in each of them.
    pub outcome: Result<(), Refusal>,
}

/// The outcome for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterShareGroupOffsetsResponse(pub Result<Vec<AlteredTopic>, Refusal>);

impl Encode for AlterShareGroupOffsetsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        out.outcome_with_message(&self.0);
        out.structs(self.0.as_deref().unwrap_or_default(), |out, topic| {
            out.string(&topic.name);
            out.i128(topic.id.0);
            // A message for each partition would multiply the response.
            let mut message = topic.outcome.as_ref().err().map(|refusal| &*refusal.message);
            out.structs(&topic.partitions, |out, index| {
                out.i32(*index);
                out.outcome(&topic.outcome.as_ref().map_err(|refusal| refusal.code));
                out.nullable_string(message.take());
            });
        });
    }
}
