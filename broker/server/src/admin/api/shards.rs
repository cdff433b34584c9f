//! `GET /api/v1/streams/{name}/shards`: the state, the offsets and the placement of each shard, collected from all brokers.

use axum::{
    Json,
    extract::{Path, State},
};
use felix_admin::ShardList;

use super::{Api, error::ApiError};

pub(super) async fn list(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<ShardList>, ApiError> {
    let stream = api.live_stream(&name)?;
    Ok(Json(api.node.list_shards(&stream).await))
}
