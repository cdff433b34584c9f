//! Named subscriptions: their names, and the frames that open them and commit their offsets.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_optional_u64, put_text};
use crate::frame::DecodeError;
use crate::ids::{Incarnation, Offset, ShardId};
use crate::limits::{MAX_COMMIT_POSITIONS, MAX_SUBSCRIPTION_NAME_BYTES};
use crate::name::StreamName;
use crate::subscribe::{Subscribe, Subscribed};

/// The name of a subscription or of a group. It is written like a [plain](StreamName::is_plain) stream name, in at most 63 bytes.
/// Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionName(StreamName);

/// A text is not the name of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a subscription's name has 1 to {MAX_SUBSCRIPTION_NAME_BYTES} ASCII letters, digits, '.', '_' and '-', and begins and ends \
     with a letter or a digit"
)]
pub struct SubscriptionNameError;

impl SubscriptionName {
    /// Checks `name` against the grammar.
    pub fn new(name: &str) -> Result<Self, SubscriptionNameError> {
        if name.len() > MAX_SUBSCRIPTION_NAME_BYTES {
            return Err(SubscriptionNameError);
        }
        let plain = StreamName::new(name).ok().filter(StreamName::is_plain);
        plain.map(Self).ok_or(SubscriptionNameError)
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    pub(crate) fn decode(fields: &mut Fields, field: &'static str) -> Result<Self, DecodeError> {
        Self::new(&fields.text(field)?).map_err(|_| DecodeError::Value { field })
    }
}

impl Borrow<str> for SubscriptionName {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for SubscriptionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The fencing token that shard 0 gives to each new subscriber of a name. The highest one holds the name. Groups and
/// their assignments have generations too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u64);

impl Generation {
    /// Asks shard 0 for a new generation.
    pub const NEW: Self = Self(0);
}

/// Opens a named subscription of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscribeNamed {
    /// The name.
    pub name: SubscriptionName,
    /// The generation that shard 0 has given to this subscriber, or [`Generation::NEW`].
    pub generation: Generation,
    /// The offset that this subscriber has committed in this shard, if it was open there before. Then delivery begins at the
    /// requested start. Otherwise it begins at the name's committed offset, and the start counts only for a new name.
    pub committed: Option<Offset>,
    /// The fields of an ordinary subscription. A filter is refused.
    pub subscribe: Subscribe,
}

impl SubscribeNamed {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            name: SubscriptionName::decode(&mut fields, "subscription name")?,
            generation: Generation(fields.u64("generation")?),
            committed: fields.optional_u64("committed")?.map(Offset),
            subscribe: Subscribe::decode_unfiltered(fields.rest())?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.name.as_str());
        out.put_u64_le(self.generation.0);
        put_optional_u64(out, self.committed.map(|offset| offset.0));
        self.subscribe.encode(out);
    }
}

/// The named subscription is registered, and its generation is synced to the shard's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscribedNamed {
    /// The generation with which it opens shards and commits from now on.
    pub generation: Generation,
    /// The fields of an ordinary subscription's response.
    pub subscribed: Subscribed,
}

impl SubscribedNamed {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            generation: Generation(fields.u64("generation")?),
            subscribed: Subscribed::decode(fields.rest())?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.generation.0);
        self.subscribed.encode(out);
    }
}

/// An offset commit of a named subscription. It travels on the control stream, where its response does not wait behind unread
/// records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The stream.
    pub stream: StreamName,
    /// The incarnation of the stream that the offsets belong to.
    pub incarnation: Incarnation,
    /// The name.
    pub name: SubscriptionName,
    /// The generation of the subscription that commits.
    pub generation: Generation,
    /// The committed offsets of at most [`MAX_COMMIT_POSITIONS`] shards: everything below them is processed.
    pub positions: Vec<(ShardId, Offset)>,
}

impl Commit {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let mut commit = Self {
            stream: fields.stream_name()?,
            incarnation: Incarnation(fields.u128("incarnation")?),
            name: SubscriptionName::decode(&mut fields, "subscription name")?,
            generation: Generation(fields.u64("generation")?),
            positions: Vec::new(),
        };
        let count = usize::from(fields.u16("positions")?);
        if count > MAX_COMMIT_POSITIONS {
            return Err(DecodeError::Value { field: "positions" });
        }
        for _ in 0..count {
            let position = (ShardId(fields.u32("shard")?), Offset(fields.u64("offset")?));
            commit.positions.push(position);
        }
        Ok(commit)
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        out.put_u128_le(self.incarnation.0);
        put_text(out, self.name.as_str());
        out.put_u64_le(self.generation.0);
        out.put_u16_le(u16::try_from(self.positions.len()).unwrap_or(u16::MAX));
        for (shard, offset) in &self.positions {
            out.put_u32_le(shard.0);
            out.put_u64_le(offset.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{MAX_REQUEST_BYTES, MAX_STREAM_NAME_BYTES};

    #[test]
    fn the_largest_commit_is_a_request_that_brokers_take() {
        let body = |positions| {
            let commit = Commit {
                stream: StreamName::new(&"s".repeat(MAX_STREAM_NAME_BYTES)).unwrap(),
                incarnation: Incarnation(1),
                name: SubscriptionName::new(&"n".repeat(MAX_SUBSCRIPTION_NAME_BYTES)).unwrap(),
                generation: Generation(1),
                positions: alloc::vec![(ShardId(0), Offset(0)); positions],
            };
            let mut body = BytesMut::new();
            commit.encode(&mut body);
            body.freeze()
        };
        assert!(body(MAX_COMMIT_POSITIONS).len() <= MAX_REQUEST_BYTES);
        assert!(Commit::decode(body(MAX_COMMIT_POSITIONS)).is_ok());
        assert!(Commit::decode(body(MAX_COMMIT_POSITIONS + 1)).is_err());
    }
}
