//! OffsetFetch: reads the committed offsets of a group.

use super::{
    by_topic::{self, ByTopic},
    offset_commit::CommittedOffset,
};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// Asks for committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchRequest {
    /// The group.
    pub group_id: String,
    /// `None` asks for all that the group has.
    pub topics: Option<ByTopic<()>>,
}

impl Decode for OffsetFetchRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            group_id: body.string("group_id")?,
            topics: by_topic::decode(body, |_| Ok(()))?,
        })
    }
}

/// The committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchResponse {
    /// An error of the whole request.
    pub error: ErrorCode,
    /// `Ok(None)` says that nothing is committed.
    pub topics: ByTopic<Result<Option<CommittedOffset>, ErrorCode>>,
}

impl OffsetFetchResponse {
    /// Refuses a whole request. Each partition gets the error too, because version 1 has no other place for it.
    pub fn refused(request: &OffsetFetchRequest, error: ErrorCode) -> Self {
        let refuse = |topics| by_topic::map(topics, |_, _, ()| Err(error));
        Self {
            error,
            topics: request.topics.as_ref().map(refuse).unwrap_or_default(),
        }
    }
}

impl Encode for OffsetFetchResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 3 {
            out.no_throttle();
        }
        by_topic::encode(out, &self.topics, |out, outcome| {
            let committed = outcome.as_ref().ok().and_then(Option::as_ref);
            out.i64(committed.map_or(-1, |committed| committed.offset));
            if version >= 5 {
                // The leader epoch is unknown.
                out.i32(-1);
            }
            out.string(committed.map_or("", |committed| &committed.metadata));
            out.outcome(outcome);
        });
        if version >= 2 {
            out.error(self.error);
        }
    }
}
