//! The route that gives a share group its settings in a restore.

use axum::{
    extract::{Path, Query, State, rejection::QueryRejection},
    http::StatusCode,
};
use felix_catalogue::ShareSettings;
use felix_kafka_protocol::{share::settings, topic_settings::Operation};
use felix_wire::SubscriptionName;

use super::{
    Api,
    body::JsonBody,
    error::ApiError,
    restores::{IncarnationQuery, incarnation},
};

/// Settings that the cluster has are newer than the backup, and other streams may depend on them. So they stay.
pub(super) async fn restore(
    State(api): State<Api>,
    Path((name, group)): Path<(String, String)>,
    query: Result<Query<IncarnationQuery>, QueryRejection>,
    JsonBody(body): JsonBody<ShareSettings>,
) -> Result<StatusCode, ApiError> {
    let incarnation = incarnation(query)?;
    SubscriptionName::new(&group).map_err(|error| ApiError::invalid("group", error.to_string()))?;
    let changes = Vec::from_iter(
        body.into_iter()
            .map(|(name, value)| (name, Operation::Set(value))),
    );
    let checked = settings::changed(ShareSettings::new(), &changes)
        .map_err(|refusal| ApiError::invalid("body", refusal.message.into_owned()))?;
    let put = api.node.change_catalogue(|next| {
        next.restore(&name, &incarnation)?;
        if next.share_settings(&group).is_some() {
            return Ok(());
        }
        next.put_share_settings(&group, checked.clone())
    });
    put.await?;
    Ok(StatusCode::NO_CONTENT)
}
