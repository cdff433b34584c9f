//! DeleteTopics.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The names of the topics. The timeout is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsRequest(pub Vec<String>);

impl Decode for DeleteTopicsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        body.array("topic_names", |body| body.string("name")).map(Self)
    }
}

/// The outcome for each topic. These versions have no place for a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTopicsResponse(pub Vec<(String, Result<(), ErrorCode>)>);

impl Encode for DeleteTopicsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 1 {
            out.no_throttle();
        }
        out.array(&self.0, |out, (name, outcome)| {
            out.string(name);
            out.outcome(outcome);
        });
    }
}
