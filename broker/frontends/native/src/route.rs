//! Decides which broker serves a request: this one, or the shard's leader to which it is forwarded.
//!
//! Routing grants nothing. The broker that serves the request authorizes it in [`super::open`]. The prechecks here only keep a client
//! without a right from learning whether a stream exists, and from using up the memory for forwarding.

use felix_broker_service::{
    BrokerContext, RequestError,
    access::{Action, Session, refresh_catalogue},
    routing::{ELECTION_TIMEOUT, ShardLeader},
    streams::Stream,
};
use felix_wire::{
    Frame, Incarnation, OpenPublish, ShardId, StreamClass, StreamName, Subscribe, SubscribeNamed,
};
use tokio::time::Instant;

use crate::connections::Role;

/// The shard that the first frame of a QUIC stream asks for.
pub(crate) struct OpenRequest<'a> {
    pub(crate) stream: &'a StreamName,
    pub(crate) shard: ShardId,
    pub(crate) role: Role,
    pub(crate) is_requester: bool,
    /// The incarnation of the shard that the client has read before, or 0.
    incarnation: Incarnation,
    /// The number of shards that the client knows, or 0.
    shards: u32,
}

impl<'a> OpenRequest<'a> {
    /// `None` if the frame opens no publisher, requester, subscription or member, and is no request for one shard.
    pub(crate) const fn of(first: &'a Frame) -> Option<Self> {
        if let Frame::OpenPublish(open) = first {
            Some(Self::to_publish(open, false))
        } else if let Frame::OpenRequest(open) = first {
            Some(Self::to_publish(&open.publish, true))
        } else if let Frame::Subscribe(open) | Frame::SubscribeNamed(SubscribeNamed { subscribe: open, .. }) =
            first
        {
            Some(Self::to_subscribe(open))
        } else if let Frame::JoinGroup(join) = first {
            Some(Self::to_subscribe(&join.subscribe))
        } else if let Frame::ConfigureGroup(request) = first {
            Some(Self {
                stream: &request.stream,
                shard: ShardId(0),
                role: Role::Subscribe,
                is_requester: false,
                incarnation: Incarnation(0),
                shards: 0,
            })
        } else if let Frame::Get(get) = first {
            Some(Self {
                stream: &get.stream,
                shard: get.shard,
                role: Role::Subscribe,
                is_requester: false,
                incarnation: get.incarnation,
                shards: get.shards,
            })
        } else {
            None
        }
    }

    const fn to_publish(open: &'a OpenPublish, is_requester: bool) -> Self {
        Self {
            stream: &open.stream,
            shard: open.shard,
            role: Role::Publish,
            is_requester,
            incarnation: Incarnation(0),
            shards: open.shards,
        }
    }

    const fn to_subscribe(open: &'a Subscribe) -> Self {
        Self {
            stream: &open.stream,
            shard: open.shard,
            role: Role::Subscribe,
            is_requester: false,
            incarnation: open.incarnation,
            shards: open.shards,
        }
    }

    /// Whether this broker's view of the stream explains the request. If not, the client may have seen a newer catalogue.
    fn is_explained_by(&self, stream: &Stream, own_id: u64, may_forward: bool) -> bool {
        if self.shards > stream.shard_count() {
            return false;
        }
        let Some(location) = stream.location(self.shard) else {
            return false;
        };
        if location.broker == own_id || stream.class() == StreamClass::Quorum {
            is_known_incarnation(
                self.incarnation,
                stream.incarnation(),
                location.incarnation_version,
            )
        } else {
            // A request that was forwarded here comes from a broker that takes this one for the leader.
            may_forward
        }
    }
}

/// Whether `requested` is 0, the shard's current incarnation, or one that it had before.
fn is_known_incarnation(requested: Incarnation, of_stream: Incarnation, current_version: u64) -> bool {
    let version = of_stream.version_of(requested);
    requested == Incarnation(0) || version.is_some_and(|version| version <= current_version)
}

/// The other broker that leads the requested shard. `None` if this broker responds itself, if only with a refusal.
pub(crate) async fn find_remote_leader(
    context: &BrokerContext,
    session: &Session,
    request: &OpenRequest<'_>,
    may_forward: bool,
) -> Result<Option<ShardLeader>, RequestError> {
    let streams = context.catalogue().streams();
    // The leader checks the right to a group or a name.
    let action = match request.role {
        Role::Publish => Action::Publish,
        Role::Subscribe => Action::Read,
    };
    let is_current = |stream: &Stream| request.is_explained_by(stream, streams.broker(), may_forward);
    let prechecked_at = refresh_catalogue(context, session, request.stream, action, is_current).await?;
    if !may_forward {
        return Ok(None);
    }
    let Some(stream) = streams.get(request.stream.as_str()) else {
        return Ok(None);
    };
    // The rules are part of the catalogue, so a precheck stays valid until that changes.
    if prechecked_at.is_none_or(|version| version != context.catalogue().current().version()) {
        session.precheck(request.stream, action)?;
    }
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    let leader = context.find_leader(&stream, request.shard, deadline).await?;
    Ok((leader.broker != streams.broker()).then_some(leader))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_current_and_former_incarnations_of_a_shard_are_known() {
        let stream = Incarnation(0xfe11_0000_0000_0000_0000_0000_0000_0006);
        let is_known = |requested| is_known_incarnation(Incarnation(requested), stream, 2);
        assert_eq!(
            [0, 1, 2, 3].map(|version| is_known(stream.0 ^ version)),
            [true, true, true, false]
        );
        assert!(is_known(0), "0 stands for any");
        assert!(!is_known(stream.0 ^ (1 << 64)), "it is of another stream");
    }
}
