//! The route that retries, discards or skips one job of a consumer group.

use axum::{
    extract::{Path, State},
    http::StatusCode,
};
use felix_admin::RepairJob;
use felix_catalogue::ChangeError;

use super::{Api, body::JsonBody, error::ApiError, groups::parse_name};

pub(super) async fn repair(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(request): JsonBody<RepairJob>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    let name = parse_name(&name)?;
    if !api.broker.catalogue().current().is_finalized() {
        return Err(ChangeError::NotFinalized { field: "a repair" }.into());
    }
    let shards = stream.shard_count();
    let shard = request.shard.or_else(|| (shards == 1).then_some(0));
    let Some(shard) = shard.filter(|shard| *shard < shards) else {
        let message = format!("must be the number of the job's shard, which is below {shards}");
        return Err(ApiError::invalid("shard", message));
    };
    let repaired = api
        .node
        .stream_admin(&stream)
        .repair(&name, shard, request)
        .await?;
    repaired.map_err(|reason| ApiError::conflict("NotRepaired", reason))?;
    Ok(StatusCode::NO_CONTENT)
}
