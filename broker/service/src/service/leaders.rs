//! Sends a request of the admin API to the leaders of a stream's shards, and makes sure that no shard is left out.
//!
//! A broker serves such a request for the shards that it leads at that moment. While a leader changes, no broker may do that for a shard.
//! So the sender names the shards that it expects of each broker.

use felix_wire::{ErrorCode, ShardId};

use super::peers::{Serve, find, request_broker};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::{ExpectedShards, Message, PeerRequest, Request},
    shards::{lookup::find_shard, streams::Stream},
};

/// The parts of all brokers that lead shards of a stream. Each of them has to respond.
pub(crate) async fn request_leaders<R: Serve<BrokerContext> + Sync>(
    context: &BrokerContext,
    stream: &Stream,
    request: &R,
) -> Result<Vec<R::Response>, RequestError> {
    let mut parts = Vec::new();
    for (leader, shards) in stream.shards_by_leader() {
        parts.push(request_shards(context, stream, leader, &shards, request).await?);
    }
    Ok(parts)
}

/// The part of one broker. Fails unless that broker leads all of these shards.
pub(crate) async fn request_shards<R: Serve<BrokerContext> + Sync>(
    context: &BrokerContext,
    stream: &Stream,
    leader: u64,
    shards: &[ShardId],
    request: &R,
) -> Result<R::Response, RequestError> {
    let what = format!(
        "shard {} of stream {}",
        shards.first().map_or(0, |shard| shard.0),
        stream.name()
    );
    let expected = ExpectedShards {
        stream: stream.name().to_string(),
        shards: shards.iter().map(|shard| shard.0).collect(),
    };
    let request = ShardScopedRequest { expected, request };
    request_broker(context, context, leader, &request, &what).await
}

/// Runs `serving`, and fails unless this broker leads the shards in one term from before it until after it.
pub(crate) async fn while_leading<T>(
    context: &BrokerContext,
    expected: &ExpectedShards,
    serving: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, RequestError> {
    let not_leader = || {
        RequestError::new(
            ErrorCode::NotLeader,
            "a shard is getting another leader; try again",
        )
    };
    let stream = find(context, &expected.stream)?;
    let mut handles = Vec::new();
    for &shard in &expected.shards {
        // The sender may have learned of a growth first.
        if shard >= stream.shard_count() {
            return Err(not_leader());
        }
        handles.push(find_shard(&stream, ShardId(shard))?);
    }
    let response = serving.await?;
    if handles.iter().any(|handle| handle.has_ended()) {
        return Err(not_leader());
    }
    Ok(response)
}

struct ShardScopedRequest<'a, R> {
    expected: ExpectedShards,
    request: &'a R,
}

impl<R: PeerRequest> PeerRequest for ShardScopedRequest<'_, R> {
    type Response = R::Response;

    fn message(&self) -> Message {
        let message = self.request.message();
        let Message(Request::Admin(request)) = message else {
            return message;
        };
        Message(Request::AdminForShards(self.expected.clone(), request))
    }
}

impl<R: Serve<BrokerContext> + Sync> Serve<BrokerContext> for ShardScopedRequest<'_, R> {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        while_leading(context, &self.expected, self.request.serve(context)).await
    }
}
