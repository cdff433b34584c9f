//! The routes that list and delete the named subscriptions of a stream.

use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use felix_admin::SubscriptionList;
use felix_wire::SubscriptionName;

use super::{Api, error::ApiError};

pub(super) async fn list(
    State(api): State<Api>,
    Path(stream): Path<String>,
) -> Result<Json<SubscriptionList>, ApiError> {
    let stream = api.live_stream(&stream)?;
    let subscriptions = api.node.stream_admin(&stream).subscriptions().await?;
    Ok(Json(SubscriptionList { subscriptions }))
}

pub(super) async fn delete(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    let name =
        SubscriptionName::new(&name).map_err(|error| ApiError::invalid("subscription", error.to_string()))?;
    if api.node.stream_admin(&stream).delete_subscription(&name).await? {
        Ok(StatusCode::NO_CONTENT)
    } else {
        Err(ApiError::no_such_subscription())
    }
}
