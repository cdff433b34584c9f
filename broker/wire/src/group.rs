//! The frames about membership in a consumer group: joining it on one shard, and the assignment of shards in an ordered group.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_text};
use crate::frame::DecodeError;
use crate::ids::{Incarnation, MemberId};
use crate::named::{Generation, SubscriptionName};
use crate::route::Owner;
use crate::shard_set::ShardSet;
use crate::subscribe::Subscribe;

/// For this time after its creation on shard 0, a group begins at its start on the other shards too. Later they go by the time of
/// their records.
pub const GROUP_IS_NEW_FOR: core::time::Duration = core::time::Duration::from_secs(10);

/// How a group shares its records. All members of a group ask for the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupKind {
    /// Any member may get any record.
    Shared,
    /// A shard's records go to one member at a time, in order.
    Ordered,
    /// The members get the stream's requests and reply to them.
    Responders,
}

impl GroupKind {
    /// The kind's name in messages and API responses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Ordered => "ordered",
            Self::Responders => "responders",
        }
    }

    /// The kind's number, on the wire and in stored state.
    pub const fn to_wire(self) -> u8 {
        match self {
            Self::Shared => 0,
            Self::Ordered => 1,
            Self::Responders => 2,
        }
    }

    /// The kind of a number.
    pub const fn from_wire(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Shared),
            1 => Some(Self::Ordered),
            2 => Some(Self::Responders),
            _ => None,
        }
    }
}

/// The first frame of a member's QUIC stream to one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group's name.
    pub group: SubscriptionName,
    /// The kind that the group has, or gets if it is new.
    pub kind: GroupKind,
    /// The generation that shard 0 has given to the group, or [`Generation::NEW`] to ask shard 0 for it.
    pub generation: Generation,
    /// The member. It keeps its id over all shards and connections.
    pub member: MemberId,
    /// The shard removes the member after this many milliseconds without a frame from it.
    pub session_timeout_ms: u32,
    /// The member has joined this shard before. Its claims follow, up to its first [`MemberCredit`](crate::MemberCredit).
    pub resumes: bool,
    /// The member's latest assignment in an ordered group, which a new leader of shard 0 keeps if it can.
    pub assigned: ShardSet,
    /// Stream and shard. Start, policy and window count only for a new group. The incarnation is the one that claims refer to, or 0.
    /// The credit is 0, and a filter is refused.
    pub subscribe: Subscribe,
}

impl JoinGroup {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let field = "group kind";
        Ok(Self {
            group: SubscriptionName::decode(&mut fields, "group name")?,
            kind: GroupKind::from_wire(fields.u8(field)?).ok_or(DecodeError::Value { field })?,
            generation: Generation(fields.u64("generation")?),
            member: MemberId(fields.u128("member id")?),
            session_timeout_ms: fields.u32("session timeout")?,
            resumes: fields.flag("resumes")?,
            assigned: ShardSet::decode(&mut fields)?,
            subscribe: Subscribe::decode_for_group(fields.rest())?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.group.as_str());
        out.put_u8(self.kind.to_wire());
        out.put_u64_le(self.generation.0);
        out.put_u128_le(self.member.0);
        out.put_u32_le(self.session_timeout_ms);
        out.put_u8(self.resumes.into());
        self.assigned.encode(out);
        self.subscribe.encode(out);
    }
}

/// The member is in the group on this shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupJoined {
    /// The group's generation. A group that is deleted and created again has another one.
    pub generation: Generation,
    /// The shard's current incarnation.
    pub incarnation: Incarnation,
    /// Largest value of a [`Reply`](crate::Reply) in bytes.
    pub max_reply_bytes: u32,
    /// The broker that leads the shard; `None` from a broker without peers.
    pub owner: Option<Owner>,
}

impl GroupJoined {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            generation: Generation(fields.u64("generation")?),
            incarnation: Incarnation(fields.u128("incarnation")?),
            max_reply_bytes: fields.u32("max reply bytes")?,
            owner: Owner::decode_optional(&mut fields)?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.generation.0);
        out.put_u128_le(self.incarnation.0);
        out.put_u32_le(self.max_reply_bytes);
        if let Some(owner) = &self.owner {
            owner.encode(out);
        }
    }
}

/// The shards to which a member of an ordered group gives credit from now on. Only shard 0 sends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Counts the changes of the group's assignments.
    pub generation: Generation,
    /// All shards of the member.
    pub shards: ShardSet,
}

impl Assignment {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            generation: Generation(fields.u64("generation")?),
            shards: ShardSet::decode(&mut fields)?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.generation.0);
        self.shards.encode(out);
    }
}
