//! Authorizes a publisher, subscription or member, and finds its shard on this broker.

use std::sync::Arc;

use felix_broker_service::{
    BrokerContext, LocalShard, Phase, RequestError,
    access::{Action, Grant, Session, find_allowed},
    streams::Stream,
};
use felix_wire::{ErrorCode, ShardId, StreamClass, StreamName};

use crate::connections::{ConnectionState, Role, RoleGuard};

/// The client behind a request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) connection: Arc<ConnectionState>,
    pub(crate) session: Arc<Session>,
    /// The feature bits of the connection's `welcome`.
    pub(crate) features: u64,
}

/// A shard that this broker serves, and that a client uses.
pub(crate) struct Opened {
    pub(crate) stream: Arc<Stream>,
    pub(crate) shard: LocalShard,
    /// Counts the publisher or subscription for the client's connection until this is dropped.
    pub(crate) role_guard: RoleGuard,
    /// Whoever serves the client has to stop when this is revoked.
    pub(crate) grant: Grant,
}

/// Authorizes a publisher or subscription, finds its shard, and waits until the shard's log is recovered. `shards` is the number of shards
/// that the request names.
pub(crate) async fn open_shard(
    context: &BrokerContext,
    caller: &Caller,
    name: &StreamName,
    shard: ShardId,
    shards: u32,
    action: Action,
) -> Result<Opened, RequestError> {
    let role = if action == Action::Publish {
        Role::Publish
    } else {
        Role::Subscribe
    };
    // A stopping broker refuses publishers first, and delivers the stored records for some more time.
    let last_phase = match role {
        Role::Publish => Phase::Leaving,
        Role::Subscribe => Phase::Draining,
    };
    if context.stopping().has_reached(last_phase) {
        return Err(RequestError::stopping());
    }
    let (stream, mut grant) = find_allowed(context, name, || caller.session.open(name, action))?;
    // A publisher has to learn which of its batches the log has, so no growth ends it. The shard's fence refuses the others.
    let is_fenced = role == Role::Publish && stream.class() != StreamClass::Memory;
    let known = if is_fenced { 0 } else { shards };
    grant.bind_to_shards(&stream, shard, known)?;
    let shard = LocalShard::find(&stream, shard)?;
    tokio::select! {
        biased;
        refused = grant.revoked() => return Err(refused),
        recovered = shard.recovered() => recovered.map_err(|reason| {
            RequestError::new(ErrorCode::LogFailed, format!("the broker cannot open a log of stream {name}: {reason}"))
        })?,
        () = context.stopping().reached(last_phase) => return Err(RequestError::stopping()),
    }
    Ok(Opened {
        stream,
        shard,
        role_guard: caller.connection.begin(role),
        grant,
    })
}
