//! Sends a request to the brokers that have to serve it, and serves those of the admin API. So any broker can respond for the whole cluster.

use std::{sync::Arc, time::Duration};

use felix_wire::{ErrorCode, ShardId, SubscriptionName};
use serde_json::Value;

use super::{deletion, log_health, near_jumps, shard_report};
use crate::{
    auth::report,
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{
        AdminRequest, CheckLogs, DeleteGroup, DeleteName, DeleteRecords, ListClients, ListGroups, ListJobs,
        ListNames, PeerRequest, Redrive, ResetGroup,
    },
    shards::streams::Stream,
    subscriptions::{committed_offsets, group_admin, groups::backlog, redrive::redrive},
};

/// Timeout for a peer whose part may be left out. It is short, so that a dead peer does not make the HTTP client time out.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// A request that a broker may also send to itself. `By` is the part of the broker that serves it.
pub trait Serve<By>: PeerRequest {
    /// This broker's response.
    fn serve(&self, by: &By) -> impl Future<Output = Result<Self::Response, RequestError>> + Send;
}

/// The response of a broker. If that is this one, `by` serves the request. The error for a broker that is down says that it has `what`.
pub async fn request_broker<By, R: Serve<By>>(
    context: &BrokerContext,
    by: &By,
    broker: u64,
    request: &R,
    what: &str,
) -> Result<R::Response, RequestError> {
    match &context.cluster {
        Some(cluster) if cluster.node_id != broker => {
            let response = cluster.peers.request(broker, request).await;
            response.ok_or_else(|| cluster.unreachable_error(broker, what))?
        }
        Some(_) | None => request.serve(by).await,
    }
}

/// The part of a broker that leads shards of a stream, which may be this one.
pub async fn request_leader<R: Serve<BrokerContext>>(
    context: &BrokerContext,
    leader: u64,
    request: &R,
) -> Result<R::Response, RequestError> {
    request_broker(context, context, leader, request, "a shard of the stream").await
}

/// The parts of all peers that respond in time.
pub(crate) async fn request_all_peers<R: PeerRequest>(
    context: &BrokerContext,
    request: &R,
) -> Vec<R::Response> {
    let Some(cluster) = &context.cluster else {
        return Vec::new();
    };
    cluster.request_all(request, PEER_TIMEOUT).await
}

/// This broker's part of the response to a peer's request.
pub(crate) async fn respond(context: &BrokerContext, request: AdminRequest) -> Result<Value, RequestError> {
    Ok(match request {
        AdminRequest::Clients => {
            ListClients.encode(report::list_clients(&context.sessions, context.cluster.as_deref()).await)
        }
        AdminRequest::Troubles(request) => request.encode(request.serve(context).await?),
        AdminRequest::Shards(request) => {
            request.encode(shard_report::local(context, &*find(context, &request.0)?).await)
        }
        AdminRequest::OlderClients(request) => request.encode(request.serve(context).await?),
        AdminRequest::Readers(request) => request.encode(request.serve(context).await?),
        AdminRequest::Names(request) => request.encode(request.serve(context).await?),
        AdminRequest::DeleteName(request) => request.encode(request.serve(context).await?),
        AdminRequest::Groups(request) => request.encode(request.serve(context).await?),
        AdminRequest::UnfinishedJobs(request) => request.encode(request.serve(context).await?),
        AdminRequest::SearchJobs(request) => request.encode(request.serve(context).await?),
        AdminRequest::ResetGroup(request) => request.encode(request.serve(context).await?),
        AdminRequest::Tails(request) => request.encode(request.serve(context).await?),
        AdminRequest::CreateGroupAt(request) => request.encode(request.serve(context).await?),
        AdminRequest::ResetGroupAt(request) => request.encode(request.serve(context).await?),
        AdminRequest::RedriveGroup(request) => request.encode(request.serve(context).await?),
        AdminRequest::RepairJob(request) => request.encode(request.serve(context).await?),
        AdminRequest::DeleteGroup(request) => request.encode(request.serve(context).await?),
        AdminRequest::DeleteRecords(request) => request.encode(request.serve(context).await?),
    })
}

impl Serve<BrokerContext> for CheckLogs {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        Ok(log_health::local(context, self))
    }
}

impl Serve<BrokerContext> for ListNames {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        near_jumps::search(context, Some(&self.0)).await;
        Ok(committed_offsets::list_when_open(&*find(context, &self.0)?)?)
    }
}

impl Serve<BrokerContext> for DeleteName {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        Ok(committed_offsets::delete(&stream, &parse(&self.name)?, self.up_to, context.clock.now()).await?)
    }
}

impl Serve<BrokerContext> for ListGroups {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        near_jumps::search(context, Some(&self.0)).await;
        let stream = find(context, &self.0)?;
        backlog::catch_up(context, &stream).await;
        group_admin::list_when_open(&stream)
    }
}

impl Serve<BrokerContext> for ListJobs {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        group_admin::unfinished_jobs(&stream, &parse(&self.name)?, ShardId(self.shard), self.from)
    }
}

impl Serve<BrokerContext> for ResetGroup {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        group_admin::reset(context, &stream, &parse(&self.name)?, self.to).await
    }
}

impl Serve<BrokerContext> for Redrive {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        redrive(context, &stream, &parse(&self.name)?, &self.request).await
    }
}

impl Serve<BrokerContext> for DeleteGroup {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        group_admin::delete(context, &stream, &parse(&self.name)?, self.up_to).await
    }
}

impl Serve<BrokerContext> for DeleteRecords {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        deletion::delete_for_admin(
            context,
            find(context, &self.stream)?,
            ShardId(self.shard),
            self.before,
        )
        .await
    }
}

pub(crate) fn find(context: &BrokerContext, stream: &str) -> Result<Arc<Stream>, RequestError> {
    let message = "a broker does not know the stream; try again";
    let stream = context.catalogue.streams().get(stream);
    stream.ok_or_else(|| RequestError::new(ErrorCode::NotLeader, message))
}

pub(super) fn parse(name: &str) -> Result<SubscriptionName, RequestError> {
    SubscriptionName::new(name).map_err(|error| RequestError::new(ErrorCode::UnknownName, error.to_string()))
}
