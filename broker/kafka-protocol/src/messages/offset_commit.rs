//! OffsetCommit: stores how far a group has come.

use super::{
    by_topic::{self, ByTopic},
    member::Membership,
};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// What a client commits for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset at which the group resumes.
    pub offset: i64,
    /// A text of the client's; empty for null.
    pub metadata: String,
}

/// Commits offsets. Their retention time, timestamp and leader epoch are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommitRequest {
    /// The member.
    pub membership: Membership,
    /// The offsets.
    pub topics: ByTopic<CommittedOffset>,
}

impl Decode for OffsetCommitRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let membership = Membership::decode(body, version >= 7)?;
        if (2..=4).contains(&version) {
            body.i64("retention_time_ms")?;
        }
        let topics = by_topic::decode(body, |body| {
            let offset = body.i64("committed_offset")?;
            if version >= 6 {
                body.i32("committed_leader_epoch")?;
            } else if version == 1 {
                body.i64("commit_timestamp")?;
            }
            let metadata = body.nullable_string("committed_metadata")?.unwrap_or_default();
            Ok(CommittedOffset { offset, metadata })
        })?;
        Ok(Self { membership, topics })
    }
}

/// The outcome for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommitResponse(pub ByTopic<Result<(), ErrorCode>>);

impl Encode for OffsetCommitResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 3 {
            out.no_throttle();
        }
        by_topic::encode(out, &self.0, Writer::outcome);
    }
}
