//! The admin API's requests to other brokers about their shards and clients, so that any broker can respond for the whole cluster.

use std::time::Duration;

use felix_wire::{ErrorCode, SubscriptionName};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{log_health::LogHealth, shards};
use crate::{
    admin::context::AdminContext,
    auth::report,
    base::request_error::RequestError,
    peers::protocol::{AdminRequest, Request},
    subscriptions::committed_offsets,
};

/// Timeout for a peer whose part may be left out. It is short, so that a dead peer does not make the HTTP client time out.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Handles a peer's request with this broker's part of the response.
pub(crate) async fn handle_peer_request(
    broker: &AdminContext,
    request: &AdminRequest,
) -> Result<Value, RequestError> {
    let streams = broker.catalogue.streams();
    let find = |name: &str| {
        streams.get(name).ok_or_else(|| {
            RequestError::new(
                ErrorCode::NotLeader,
                "a broker does not know the stream; try again",
            )
        })
    };
    Ok(match request {
        AdminRequest::Clients => {
            json!(report::list_clients(&broker.sessions, broker.cluster.as_deref()).await)
        }
        AdminRequest::Troubles(stream) => json!(LogHealth::local(streams, stream.as_deref())),
        AdminRequest::Shards(stream) => json!(shards::local(broker, &*find(stream)?).await),
        AdminRequest::Names(stream) => json!(committed_offsets::list_when_open(&*find(stream)?)?),
        AdminRequest::DeleteName { stream, name, up_to } => {
            let name = SubscriptionName::new(name)
                .map_err(|error| RequestError::new(ErrorCode::UnknownName, error.to_string()))?;
            json!(committed_offsets::delete(&*find(stream)?, &name, *up_to, broker.clock.now()).await?)
        }
    })
}

/// The parts of all peers that respond in time.
pub(super) async fn request_all_peers<T: DeserializeOwned>(
    broker: &AdminContext,
    request: AdminRequest,
) -> Vec<T> {
    let Some(cluster) = &broker.cluster else {
        return Vec::new();
    };
    cluster
        .peers
        .request_all(&Request::Admin(request), PEER_TIMEOUT)
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// The part of a broker that leads shards of the stream. `None` if that is this broker.
pub(super) async fn request_leader<T: DeserializeOwned>(
    broker: &AdminContext,
    leader: u64,
    request: AdminRequest,
) -> Result<Option<T>, RequestError> {
    let Some(cluster) = broker
        .cluster
        .as_ref()
        .filter(|cluster| cluster.node_id != leader)
    else {
        return Ok(None);
    };
    let response = cluster.peers.request(leader, &Request::Admin(request)).await;
    response
        .ok_or_else(|| cluster.unreachable_error(leader, "a shard of the stream"))?
        .map(Some)
}
