//! The one door to streams and their shards. Every request of a client finds its stream here, so this is the place to decide who may
//! use it, and which broker serves it.

use std::sync::Arc;

use felix_wire::{ErrorCode, ShardId, StreamName};

use crate::{
    access::{
        policy::Action,
        session::{Grant, Session},
    },
    clients::connections::{Entered, InUse, Use},
    clients::refusal::Refused,
    process::broker::{Broker, Phase},
    shards::shard::ShardHandle,
    shards::streams::Stream,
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

/// Finds the shard that a connection wants to use, and waits until its log is recovered.
pub(crate) async fn open_shard(
    broker: &Broker,
    who: &Caller,
    (name, shard): (&StreamName, ShardId),
    what: Use,
) -> Result<Opened, Refused> {
    // What is stored is delivered for some time after the last batch was taken.
    let (action, last_phase) = match what {
        Use::Publish => (Action::Publish, Phase::Leaving),
        Use::Subscribe => (Action::Subscribe, Phase::Draining),
    };
    if broker.stopping.has_reached(last_phase) {
        return Err(Refused::stopping());
    }
    let (stream, mut grant) = find_allowed(broker, name, || who.session.open(name, action))?;
    let shard = Arc::clone(find_shard(&stream, shard)?);
    tokio::select! {
        biased;
        refused = grant.revoked() => return Err(refused),
        recovered = shard.recovered() => recovered.map_err(|reason| {
            Refused::new(ErrorCode::LogFailed, format!("the broker cannot open a log of stream {name}: {reason}"))
        })?,
        () = broker.stopping.reached(last_phase) => return Err(Refused::stopping()),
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
    broker: &Broker,
    who: &Session,
    name: &StreamName,
    action: Action,
) -> Result<Arc<Stream>, Refused> {
    find_allowed(broker, name, || who.check(name, action)).map(|(stream, ())| stream)
}

/// Only a client with a right learns whether the stream exists. It is looked up first, so that the rules of a deleted stream never
/// open a new one of the same name.
fn find_allowed<T>(
    broker: &Broker,
    name: &StreamName,
    decide: impl FnOnce() -> Result<T, Refused>,
) -> Result<(Arc<Stream>, T), Refused> {
    let stream = broker.catalogue.streams().get(name);
    let allowed = decide()?;
    let unknown = || {
        let message = format!("there is no stream {name}; create it first");
        Refused::new(ErrorCode::UnknownStream, message)
    };
    Ok((stream.ok_or_else(unknown)?, allowed))
}

/// Finds a shard of a stream.
pub(crate) fn find_shard(stream: &Stream, shard: ShardId) -> Result<&Arc<ShardHandle>, Refused> {
    stream.shard(shard).ok_or_else(|| {
        let message = format!("stream {} has {} shards", stream.name(), stream.shards().len());
        Refused::new(ErrorCode::UnknownShard, message)
    })
}
