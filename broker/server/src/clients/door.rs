//! The one door to streams and their shards. Every request of a client finds its stream here, so this is the place to decide who may
//! use it, and which broker serves it.

use std::sync::Arc;

use felix_wire::{ErrorCode, ShardId, StreamName};

use crate::{
    clients::connections::{Entered, InUse, Use},
    clients::refusal::Refused,
    process::broker::{Broker, Phase},
    shards::shard::ShardHandle,
    shards::streams::Stream,
};

/// A shard that this broker serves, and that a client uses.
pub(crate) struct Opened {
    pub(crate) stream: Arc<Stream>,
    pub(crate) shard: Arc<ShardHandle>,
    /// Counts the use for the client's connection until this is dropped.
    pub(crate) in_use: InUse,
}

/// Finds the shard that a connection wants to use, and waits until its log is recovered.
pub(crate) async fn open_shard(
    broker: &Broker,
    who: &Arc<Entered>,
    (name, shard): (&StreamName, ShardId),
    what: Use,
) -> Result<Opened, Refused> {
    // What is stored is delivered for some time after the last batch was taken.
    let last_phase = match what {
        Use::Publish => Phase::Leaving,
        Use::Subscribe => Phase::Draining,
    };
    if broker.stopping.has_reached(last_phase) {
        return Err(Refused::stopping());
    }
    let stream = find_stream(broker, name)?;
    let shard = Arc::clone(find_shard(&stream, shard)?);
    tokio::select! {
        biased;
        recovered = shard.recovered() => recovered.map_err(|reason| {
            Refused::new(ErrorCode::LogFailed, format!("the broker cannot open a log of stream {name}: {reason}"))
        })?,
        () = broker.stopping.reached(last_phase) => return Err(Refused::stopping()),
    }
    Ok(Opened {
        stream,
        shard,
        in_use: who.begin(what),
    })
}

/// Finds the stream that a connection asks about.
pub(crate) fn find_stream(broker: &Broker, name: &StreamName) -> Result<Arc<Stream>, Refused> {
    let unknown = || {
        let message = format!("there is no stream {name}; create it first");
        Refused::new(ErrorCode::UnknownStream, message)
    };
    broker.catalogue.streams().get(name).ok_or_else(unknown)
}

/// Finds a shard of a stream.
pub(crate) fn find_shard(stream: &Stream, shard: ShardId) -> Result<&Arc<ShardHandle>, Refused> {
    stream.shard(shard).ok_or_else(|| {
        let message = format!("stream {} has {} shards", stream.name(), stream.shards().len());
        Refused::new(ErrorCode::UnknownShard, message)
    })
}
