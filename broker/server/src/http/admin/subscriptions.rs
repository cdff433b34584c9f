//! The part of the admin API that lists and deletes the names of a stream's subscriptions.

use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use felix_log::ShardState;
use felix_wire::SubscriptionName;
use serde::Serialize;

use super::{Api, answer::ApiError};
use crate::shards::{
    names::{self, NameReport},
    shard::NamesError,
};

#[derive(Serialize)]
pub(super) struct SubscriptionsView {
    subscriptions: Vec<NameReport>,
}

pub(super) async fn list(
    State(api): State<Api>,
    Path(stream): Path<String>,
) -> Result<Json<SubscriptionsView>, ApiError> {
    let stream = api.live_stream(&stream)?;
    // Until all logs are open, the list would lack names.
    for shard in stream.shards() {
        match shard.status().state {
            ShardState::Opening => return Err(NamesError::Opening.into()),
            ShardState::Unreadable => return Err(NamesError::Failed.into()),
            ShardState::Open | ShardState::Full | ShardState::Failed => {}
        }
    }
    let subscriptions = names::list(&stream);
    Ok(Json(SubscriptionsView { subscriptions }))
}

pub(super) async fn delete(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    let name =
        SubscriptionName::new(&name).map_err(|error| ApiError::invalid("subscription", error.to_string()))?;
    if names::delete(&stream, &name, api.broker.clock.now()).await? {
        Ok(StatusCode::NO_CONTENT)
    } else {
        Err(ApiError::no_such_subscription())
    }
}
