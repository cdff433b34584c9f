//! What the admin API asks other brokers about their shards and clients, so that any broker can answer for all.

use std::time::Duration;

use felix_wire::{ErrorCode, SubscriptionName};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{log_health::Troubles, shards};
use crate::{
    admin::context::AdminContext,
    auth::report,
    base::request_error::RequestError,
    peers::protocol::{AdminRequest, Request},
    subscriptions::committed_offsets,
};

/// The longest wait for a broker whose part may be left out. A dead one must not make the caller give up.
const PATIENCE: Duration = Duration::from_secs(2);

/// This broker's part of the answer.
pub(crate) async fn answer_peer(
    broker: &AdminContext,
    question: &AdminRequest,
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
    Ok(match question {
        AdminRequest::Clients => json!(report::list_clients(&broker.gate, broker.cluster.as_deref()).await),
        AdminRequest::Troubles(stream) => json!(Troubles::here(streams, stream.as_deref())),
        AdminRequest::Shards(stream) => json!(shards::local(broker, &*find(stream)?).await),
        AdminRequest::Names(stream) => json!(committed_offsets::list_when_open(&*find(stream)?)?),
        AdminRequest::DeleteName { stream, name, up_to } => {
            let name = SubscriptionName::new(name)
                .map_err(|error| RequestError::new(ErrorCode::UnknownName, error.to_string()))?;
            json!(committed_offsets::delete(&*find(stream)?, &name, *up_to, broker.clock.now()).await?)
        }
    })
}

/// The parts of the other brokers, as far as they answer.
pub(super) async fn ask_others<T: DeserializeOwned>(broker: &AdminContext, question: AdminRequest) -> Vec<T> {
    let Some(cluster) = &broker.cluster else {
        return Vec::new();
    };
    cluster
        .peers
        .request_all(&Request::Admin(question), PATIENCE)
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// The part of a broker that has shards of the stream. `None` if that is this broker.
pub(super) async fn ask_owner<T: DeserializeOwned>(
    broker: &AdminContext,
    owner: u64,
    question: AdminRequest,
) -> Result<Option<T>, RequestError> {
    let Some(cluster) = broker.cluster.as_ref().filter(|cluster| cluster.node_id != owner) else {
        return Ok(None);
    };
    let answer = cluster.peers.request(owner, &Request::Admin(question)).await;
    answer
        .ok_or_else(|| cluster.unreachable_error(owner, "a shard of the stream"))?
        .map(Some)
}
