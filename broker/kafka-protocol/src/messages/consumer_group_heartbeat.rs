//! ConsumerGroupHeartbeat: the one request with which a member of the consumer protocol joins, gets its partitions, and leaves.

use std::collections::{BTreeMap, BTreeSet};

use super::member::{MemberRef, Membership};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, TopicId, Writer};

/// The epoch with which a member joins.
pub const JOINING: i32 = 0;
/// The epoch with which a member leaves.
pub const LEAVING: i32 = -1;
/// The epoch with which a static member leaves, and keeps its partitions for its return.
pub const RESTARTING: i32 = -2;

/// A topic and the number of one of its partitions.
pub type Partition = (TopicId, i32);

/// A heartbeat. `None` means that a field has not changed since the last one. The rack is ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerGroupHeartbeatRequest {
    /// The member. Its epoch takes the place of the generation, as in OffsetCommit.
    pub membership: Membership,
    /// How long the member may take to give up partitions.
    pub rebalance_timeout_ms: Option<i32>,
    /// The topics that it subscribes to by name.
    pub topic_names: Option<BTreeSet<String>>,
    /// The regular expression that it subscribes to; empty for none.
    pub pattern: Option<String>,
    /// The assignor that it prefers.
    pub assignor: Option<String>,
    /// The partitions that it holds.
    pub held: Option<BTreeSet<Partition>>,
}

impl ConsumerGroupHeartbeatRequest {
    /// Whether the member repeats its whole state, as it does when it joins and after a request has failed.
    pub(crate) const fn is_full(&self) -> bool {
        self.rebalance_timeout_ms.is_some() && self.held.is_some()
    }
}

impl Decode for ConsumerGroupHeartbeatRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let group_id = body.string("group_id")?;
        let member_id = body.string("member_id")?;
        let generation = body.i32("member_epoch")?;
        let instance_id = body.nullable_string("instance_id")?;
        body.nullable_string("rack_id")?;
        let rebalance_timeout_ms = body.i32("rebalance_timeout_ms")?;
        let topic_names = body.nullable_array("subscribed_topic_names", |body| body.string("topic"))?;
        let pattern = match version {
            0 => None,
            _ => body.nullable_string("subscribed_topic_regex")?,
        };
        let assignor = body.nullable_string("server_assignor")?;
        let held = body.nullable_structs("topic_partitions", |body| {
            let topic = TopicId(body.i128("topic_id")?);
            body.array("partitions", |body| Ok((topic, body.i32("partition")?)))
        })?;
        Ok(Self {
            membership: Membership {
                group_id,
                generation,
                member: MemberRef {
                    member_id,
                    instance_id,
                },
            },
            rebalance_timeout_ms: (rebalance_timeout_ms >= 0).then_some(rebalance_timeout_ms),
            topic_names: topic_names.map(BTreeSet::from_iter),
            pattern,
            assignor,
            held: held.map(|topics| topics.into_iter().flatten().collect()),
        })
    }
}

/// What the coordinator tells a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberUpdate {
    /// The member's id.
    pub member_id: String,
    /// Its epoch from now on.
    pub epoch: i32,
    /// When it has to send its next heartbeat.
    pub interval_ms: i32,
    /// All partitions that it may read; `None` if it knows them.
    pub assignment: Option<BTreeSet<Partition>>,
}

/// The outcome of a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupHeartbeatResponse(pub Result<MemberUpdate, Refusal>);

impl Encode for ConsumerGroupHeartbeatResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        let refusal = self.0.as_ref().err();
        let update = self.0.as_ref().ok();
        out.no_throttle();
        out.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
        out.nullable_string(refusal.map(|refusal| &*refusal.message));
        out.nullable_string(update.map(|update| update.member_id.as_str()));
        out.i32(update.map_or(0, |update| update.epoch));
        out.i32(update.map_or(0, |update| update.interval_ms));
        // A structure that may be null begins with -1 or 1.
        let Some(assignment) = update.and_then(|update| update.assignment.as_ref()) else {
            return out.i8(-1);
        };
        out.i8(1);
        out.structs(by_topic(assignment), |out, (topic, partitions)| {
            out.i128(topic.0);
            out.array(partitions, Writer::i32);
        });
        out.no_tagged_fields();
    }
}

pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> BTreeMap<TopicId, Vec<i32>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, index) in partitions {
        topics.entry(*topic).or_default().push(*index);
    }
    topics
}
