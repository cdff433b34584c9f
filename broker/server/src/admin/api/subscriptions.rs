//! The routes that list and delete the named subscriptions of a stream.

use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use felix_admin::SubscriptionList;
use felix_wire::SubscriptionName;

use super::{Api, error::ApiError, peers::request_leader};
use crate::{peers::protocol::AdminRequest, subscriptions::committed_offsets};

pub(super) async fn list(
    State(api): State<Api>,
    Path(stream): Path<String>,
) -> Result<Json<SubscriptionList>, ApiError> {
    let stream = api.live_stream(&stream)?;
    let mut parts = committed_offsets::list_when_open(&stream)?;
    for leader in stream.leaders() {
        let part = request_leader(
            &api.broker,
            leader,
            AdminRequest::Names(stream.name().to_string()),
        )
        .await?;
        parts.append(&mut part.unwrap_or_default());
    }
    let subscriptions = committed_offsets::merge(parts);
    Ok(Json(SubscriptionList { subscriptions }))
}

pub(super) async fn delete(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    let name =
        SubscriptionName::new(&name).map_err(|error| ApiError::invalid("subscription", error.to_string()))?;
    let (mut was_known, mut up_to) = (false, u64::MAX);
    for leader in stream.leaders() {
        let request = AdminRequest::DeleteName {
            stream: stream.name().to_string(),
            name: name.to_string(),
            up_to,
        };
        let (knew, bound) = match request_leader(&api.broker, leader, request).await? {
            Some(response) => response,
            None => committed_offsets::delete(&stream, &name, up_to, api.broker.clock.now()).await?,
        };
        (was_known, up_to) = (was_known || knew, bound);
    }
    if was_known {
        Ok(StatusCode::NO_CONTENT)
    } else {
        Err(ApiError::no_such_subscription())
    }
}
