//! The one door to streams and their shards. Every request of a client finds its stream here, so this is the place to decide who may
//! use it, and which broker serves it.

use std::sync::Arc;

use felix_wire::{ErrorCode, Frame, Incarnation, ShardId, StreamClass, StreamName, SubscribeNamed};
use tokio::time::Instant;

use crate::{
    auth::{
        policy::Action,
        session::{Grant, Session},
    },
    base::{request_error::RequestError, shutdown::Phase},
    clients::{
        connections::{Entered, InUse, Use},
        context::ClientContext,
    },
    cluster::shard_leader::{ELECTION_TIMEOUT, ShardLeader},
    shards::{lookup::find_shard, shard::ShardHandle, streams::Stream},
};

/// The client behind a request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) connection: Arc<Entered>,
    pub(crate) session: Arc<Session>,
}

/// A shard that this broker serves, and that a client uses.
pub(crate) struct Opened {
    pub(crate) stream: Arc<Stream>,
    pub(crate) shard: Arc<ShardHandle>,
    /// Counts the use for the client's connection until this is dropped.
    pub(crate) in_use: InUse,
    /// Whoever serves the client has to stop when this is revoked.
    pub(crate) grant: Grant,
}

/// What the first frame of a stream asks for.
pub(crate) struct Wish<'a> {
    pub(crate) stream: &'a StreamName,
    pub(crate) shard: ShardId,
    pub(crate) what: Use,
    /// The life that the client was in, or 0.
    life: Incarnation,
}

impl<'a> Wish<'a> {
    pub(crate) const fn of(first: &'a Frame) -> Option<Self> {
        if let Frame::OpenPublish(open) = first {
            return Some(Self {
                stream: &open.stream,
                shard: open.shard,
                what: Use::Publish,
                life: Incarnation(0),
            });
        }
        let (Frame::Subscribe(open) | Frame::SubscribeNamed(SubscribeNamed { subscribe: open, .. })) = first
        else {
            return None;
        };
        Some(Self {
            stream: &open.stream,
            shard: open.shard,
            what: Use::Subscribe,
            life: open.incarnation,
        })
    }
}

impl From<Use> for Action {
    fn from(what: Use) -> Self {
        match what {
            Use::Publish => Self::Publish,
            Use::Subscribe => Self::Subscribe,
        }
    }
}

/// The other broker that owns a shard. `None` if the request is answered here, be it with a refusal.
pub(crate) async fn find_owner(
    broker: &ClientContext,
    who: &Session,
    wish: &Wish<'_>,
    may_pass_on: bool,
) -> Result<Option<ShardLeader>, RequestError> {
    let streams = broker.catalogue.streams();
    let action = wish.what.into();
    let is_plain = |stream: &Stream| {
        stream.place(wish.shard).is_some_and(|place| {
            // Lives are numbered upwards, so a lower one is known to be over.
            let knows_life = wish.life.0 == 0 || wish.life.0 ^ stream.incarnation().0 <= place.life.into();
            if place.broker == streams.broker() || stream.class() == StreamClass::Quorum {
                knows_life
            } else {
                may_pass_on
            }
        })
    };
    settle_doubt(broker, who, (wish.stream, action), is_plain).await?;
    let Some(stream) = streams.get(wish.stream.as_str()).filter(|_| may_pass_on) else {
        return Ok(None);
    };
    // The owner decides again. This keeps a client without a right from learning of the stream, or using up the peers' memory.
    who.screen(wish.stream, action)?;
    let owner = ShardLeader::find(
        broker.cluster.as_deref(),
        &stream,
        wish.shard,
        Instant::now() + ELECTION_TIMEOUT,
    )
    .await?;
    Ok((owner.broker != streams.broker()).then_some(owner))
}

/// Asks the cluster for the newest catalogue, unless the stream is known and the request `is_plain`: the client may know more than this
/// broker.
pub(crate) async fn settle_doubt(
    broker: &ClientContext,
    who: &Session,
    (name, action): (&StreamName, Action),
    is_plain: impl Fn(&Stream) -> bool,
) -> Result<(), RequestError> {
    if broker.cluster.is_some()
        && !broker
            .catalogue
            .streams()
            .get(name.as_str())
            .is_some_and(|stream| is_plain(&stream))
    {
        // Otherwise the delay would tell anybody whether the stream exists.
        who.screen(name, action)?;
        broker.catalogue.catch_up().await.map_err(|error| {
            RequestError::new(
                ErrorCode::NotLeader,
                format!("stream {name} cannot be looked up: {error}"),
            )
        })?;
    }
    Ok(())
}

/// Finds the shard that a connection wants to use, and waits until its log is recovered.
pub(crate) async fn open_shard(
    broker: &ClientContext,
    who: &Caller,
    (name, shard): (&StreamName, ShardId),
    what: Use,
) -> Result<Opened, RequestError> {
    // What is stored is delivered for some time after the last batch was taken.
    let last_phase = match what {
        Use::Publish => Phase::Leaving,
        Use::Subscribe => Phase::Draining,
    };
    if broker.stopping.has_reached(last_phase) {
        return Err(RequestError::stopping());
    }
    let (stream, mut grant) = find_allowed(broker, name, || who.session.open(name, what.into()))?;
    let shard = find_shard(&stream, shard)?;
    tokio::select! {
        biased;
        refused = grant.revoked() => return Err(refused),
        recovered = shard.recovered() => recovered.map_err(|reason| {
            RequestError::new(ErrorCode::LogFailed, format!("the broker cannot open a log of stream {name}: {reason}"))
        })?,
        () = broker.stopping.reached(last_phase) => return Err(RequestError::stopping()),
    }
    Ok(Opened {
        stream,
        shard,
        in_use: who.connection.begin(what),
        grant,
    })
}

/// Finds the stream that a connection asks about.
pub(crate) fn find_stream(
    broker: &ClientContext,
    who: &Session,
    name: &StreamName,
    action: Action,
) -> Result<Arc<Stream>, RequestError> {
    find_allowed(broker, name, || who.check(name, action)).map(|(stream, ())| stream)
}

/// Only a client with a right learns whether the stream exists. It is looked up first, so that the rules of a deleted stream never
/// open a new one of the same name.
fn find_allowed<T>(
    broker: &ClientContext,
    name: &StreamName,
    decide: impl FnOnce() -> Result<T, RequestError>,
) -> Result<(Arc<Stream>, T), RequestError> {
    let stream = broker.catalogue.streams().get(name.as_str());
    let allowed = decide()?;
    // In a cluster the rules may be several changes ahead, and those of a new stream must not open the deleted one either.
    if let (Some(cluster), Some(stream)) = (&broker.cluster, &stream)
        && cluster
            .catalogue()
            .streams()
            .get(name.as_str())
            .is_some_and(|entry| entry.incarnation != stream.incarnation().to_string())
    {
        return Err(RequestError::new(
            ErrorCode::NotLeader,
            format!("stream {name} is being created anew; try again"),
        ));
    }
    let unknown = || {
        let message = format!("there is no stream {name}; create it first");
        RequestError::new(ErrorCode::UnknownStream, message)
    };
    Ok((stream.ok_or_else(unknown)?, allowed))
}
