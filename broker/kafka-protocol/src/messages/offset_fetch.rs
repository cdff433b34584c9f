//! OffsetFetch: reads the committed offsets of groups.

use super::{
    by_topic::{self, ByTopic},
    offset_commit::CommittedOffset,
};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// From this version on, a request has several groups.
const FIRST_BATCHED_VERSION: i16 = 8;

/// Asks for the committed offsets of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchRequest {
    /// Exactly one before version 8.
    pub groups: Vec<GroupQuery>,
    /// Whether a partition is refused while an open transaction has an offset for it.
    pub requires_stable: bool,
}

/// Asks for the committed offsets of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupQuery {
    /// The group.
    pub group_id: String,
    /// `None` asks for all that the group has.
    pub topics: Option<ByTopic<()>>,
}

impl Decode for OffsetFetchRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let group = |body: &mut Reader| {
            let group_id = body.string("group_id")?;
            if version >= 9 {
                // They are not checked, because clients mishandle the error for a stale epoch.
                body.nullable_string("member_id")?;
                body.i32("member_epoch")?;
            }
            let topics = by_topic::decode_numbers(body)?;
            Ok(GroupQuery { group_id, topics })
        };
        let groups = if version >= FIRST_BATCHED_VERSION {
            body.structs("groups", group)?
        } else {
            vec![group(body)?]
        };
        let requires_stable = version >= 7 && body.bool("require_stable")?;
        Ok(Self {
            groups,
            requires_stable,
        })
    }
}

/// The groups of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetFetchResponse(pub Vec<GroupOffsets>);

/// The committed offsets of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffsets {
    /// The group.
    pub group_id: String,
    /// An error of the whole group.
    pub error: ErrorCode,
    /// `Ok(None)` says that nothing is committed.
    pub topics: ByTopic<Result<Option<CommittedOffset>, ErrorCode>>,
}

impl GroupOffsets {
    /// Refuses a whole group. Each partition gets the error too, because version 1 has no other place for it.
    pub fn refused(query: &GroupQuery, error: ErrorCode) -> Self {
        let refuse = |topics| by_topic::map(topics, |_, _, ()| Err(error));
        Self {
            group_id: query.group_id.clone(),
            error,
            topics: query.topics.as_ref().map(refuse).unwrap_or_default(),
        }
    }

    fn encode(&self, out: &mut Writer, version: i16) {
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

impl Encode for OffsetFetchResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 3 {
            out.no_throttle();
        }
        if version >= FIRST_BATCHED_VERSION {
            out.structs(&self.0, |out, group| {
                out.string(&group.group_id);
                group.encode(out, version);
            });
        } else if let Some(only) = self.0.first() {
            only.encode(out, version);
        }
    }
}
