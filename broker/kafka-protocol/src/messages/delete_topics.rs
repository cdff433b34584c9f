//! DeleteTopics.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, TopicId, Writer};

/// A topic, given by its name or by its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Always there before version 6.
    pub name: Option<String>,
    /// [`TopicId::NONE`] if the name is given.
    pub id: TopicId,
}

/// The topics. The timeout is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsRequest(pub Vec<DeletedTopic>);

impl Decode for DeleteTopicsRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let topics = if version >= 6 {
            body.structs("topics", |body| {
                Ok(DeletedTopic {
                    name: body.nullable_string("name")?,
                    id: TopicId(body.i128("topic_id")?),
                })
            })
        } else {
            body.array("topic_names", |body| {
                Ok(DeletedTopic {
                    name: Some(body.string("name")?),
                    id: TopicId::NONE,
                })
            })
        };
        topics.map(Self)
    }
}

/// The outcome for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsResponse(pub Vec<(DeletedTopic, Result<(), Refusal>)>);

impl Encode for DeleteTopicsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        out.structs(&self.0, |out, (topic, outcome)| {
            let refusal = outcome.as_ref().err();
            out.nullable_string(topic.name.as_deref());
            if version >= 6 {
                out.i128(topic.id.0);
            }
            out.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
            if version >= 5 {
                out.nullable_string(refusal.map(|refusal| &*refusal.message));
            }
        });
    }
}
