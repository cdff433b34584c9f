//! What a front end gets when it looks up a shard.

use std::sync::Arc;

use felix_wire::{ErrorCode, Incarnation, ShardId};

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{
        lookup::{confirmed, find_shard},
        shard::ShardHandle,
        streams::Stream,
    },
    subscriptions::{named, named::Named},
};

/// A shard during one term in which this broker leads it. It can do little by itself. A front end makes a publisher, a subscription, a
/// member of a group, a reader or a table of it.
#[derive(Clone)]
pub struct LocalShard(pub(super) Arc<ShardHandle>);

impl LocalShard {
    /// Fails with `NotLeader` unless this broker leads the shard.
    pub fn find(stream: &Stream, id: ShardId) -> Result<Self, RequestError> {
        find_shard(stream, id).map(Self)
    }

    /// Waits until its log has been recovered. Fails with the reason if that cannot be read.
    pub async fn recovered(&self) -> Result<(), String> {
        self.0.recovered().await
    }

    /// Identifies its sequence of offsets.
    pub fn incarnation(&self) -> Incarnation {
        self.0.incarnation
    }

    /// Replaces an error by `NotLeader` if it may only mean that this leader was replaced, and is out of date.
    pub async fn confirm(&self, outcome: Result<(), RequestError>) -> Result<(), RequestError> {
        confirmed(&self.0, outcome).await
    }

    /// Completes when another subscriber has taken over a named subscription, so never without one.
    pub fn until_superseded(&self, named: Option<&Named>) -> impl Future<Output = RequestError> {
        named::lost(named, &self.0)
    }
}

/// Whether another broker may lead the shard by now, although this one has not stepped down yet.
pub(super) fn may_be_replaced(context: &BrokerContext, shard: &ShardHandle) -> bool {
    let cluster = context.cluster.as_deref();
    cluster.is_some_and(|cluster| shard.has_placement(|placement| !cluster.has_lease(placement)))
}

/// Fails if the shard may lack records that another leader has acknowledged.
pub(super) fn check_lease(context: &BrokerContext, shard: &ShardHandle) -> Result<(), RequestError> {
    if may_be_replaced(context, shard) {
        let message = "the broker is not sure that it still leads the shard; try again";
        return Err(RequestError::new(ErrorCode::NotLeader, message));
    }
    Ok(())
}
