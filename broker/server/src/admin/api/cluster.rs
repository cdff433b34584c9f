//! The routes that show, bootstrap, shrink and recover a cluster.

use axum::{
    Json,
    extract::{Path, Query, Request, State, rejection::QueryRejection},
    http::Method,
    middleware::Next,
    response::{IntoResponse, Response},
};
use felix_admin::{ClusterStatus, MayStop, PatchNodes, PutZone};
use felix_broker_service::{
    routing::{SHORT_TIMEOUT, node_id_of},
    wiring::ClusterAdmin,
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time;

use super::{Api, body::JsonBody, error::ApiError};

impl Api {
    fn cluster(&self) -> Result<ClusterAdmin<'_>, ApiError> {
        self.node.cluster_admin().ok_or_else(ApiError::no_peers)
    }
}

/// Rejects requests while this broker does not serve, because its catalogue may be empty or stale. Before a read it catches up with the
/// catalogue's leader, so that the read sees all earlier changes.
pub(super) async fn require_serving(State(api): State<Api>, request: Request, next: Next) -> Response {
    if let Some(cluster) = api.node.cluster_admin() {
        if let Some(problem) = cluster.problem() {
            return ApiError::not_serving(problem).into_response();
        }
        if request.method() == Method::GET {
            // Without a majority this times out, and the response shows what this broker serves.
            time::timeout(SHORT_TIMEOUT, api.broker.catalogue().catch_up())
                .await
                .ok();
        }
    }
    next.run(request).await
}

pub(super) async fn show(State(api): State<Api>) -> Result<Json<ClusterStatus>, ApiError> {
    Ok(Json(api.cluster()?.status().await))
}

pub(super) async fn bootstrap(api: State<Api>) -> Result<Json<ClusterStatus>, ApiError> {
    api.cluster()?
        .bootstrap()
        .await
        .map_err(|reason| ApiError::conflict("AlreadyFounded", reason))?;
    show(api).await
}

pub(super) async fn recover(api: State<Api>) -> Result<Json<ClusterStatus>, ApiError> {
    api.cluster()?
        .recover()
        .await
        .map_err(|reason| ApiError::conflict("NotRecovered", reason))?;
    show(api).await
}

pub(super) async fn trust_volume(api: State<Api>) -> Result<Json<Value>, ApiError> {
    api.cluster()?
        .trust_volume()
        .await
        .map_err(|reason| ApiError::conflict("NotTrusted", reason))?;
    Ok(Json(
        json!({"message": "the data directory is trusted; restart the broker"}),
    ))
}

pub(super) async fn may_stop(api: State<Api>) -> Result<Json<MayStop>, ApiError> {
    let reason = api.cluster()?.reason_not_to_stop().await;
    Ok(Json(MayStop {
        may_stop: reason.is_none(),
        reason,
    }))
}

pub(super) async fn member_may_stop(
    api: State<Api>,
    Path(id): Path<String>,
) -> Result<Json<MayStop>, ApiError> {
    let reason = api.cluster()?.reason_to_keep(&id).await;
    Ok(Json(MayStop {
        may_stop: reason.is_none(),
        reason,
    }))
}

/// `PUT` starts to drain a broker, and `DELETE` cancels that.
pub(super) async fn drain(
    api: State<Api>,
    method: Method,
    Path(id): Path<String>,
) -> Result<Json<ClusterStatus>, ApiError> {
    api.cluster()?;
    api.node
        .change_catalogue(|next| next.set_draining(node_id_of(&id), method == Method::PUT))
        .await?;
    show(api).await
}

pub(super) async fn put_zone(
    api: State<Api>,
    Path(id): Path<String>,
    JsonBody(body): JsonBody<PutZone>,
) -> Result<Json<ClusterStatus>, ApiError> {
    api.cluster()?;
    let key = node_id_of(&id);
    let zone = Some(body.zone.as_str());
    api.node.change_catalogue(|next| next.set_zone(key, zone)).await?;
    show(api).await
}

pub(super) async fn delete_zone(
    api: State<Api>,
    Path(id): Path<String>,
) -> Result<Json<ClusterStatus>, ApiError> {
    api.cluster()?;
    api.node
        .change_catalogue(|next| next.set_zone(node_id_of(&id), None))
        .await?;
    show(api).await
}

pub(super) async fn patch_nodes(
    api: State<Api>,
    JsonBody(body): JsonBody<PatchNodes>,
) -> Result<Json<ClusterStatus>, ApiError> {
    api.cluster()?;
    api.node
        .change_catalogue(|next| {
            let mut nodes = body.nodes.iter();
            nodes.try_for_each(|(id, node)| next.set_node(node_id_of(id), node.as_deref()))
        })
        .await?;
    show(api).await
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct RemoveQuery {
    #[serde(default)]
    volume_lost: bool,
}

pub(super) async fn remove_broker(
    api: State<Api>,
    Path(id): Path<String>,
    query: Result<Query<RemoveQuery>, QueryRejection>,
) -> Result<Json<ClusterStatus>, ApiError> {
    let Query(query) = query?;
    api.cluster()?.remove_broker(&id, query.volume_lost).await?;
    show(api).await
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct RecoverBody {
    lost_brokers: Vec<String>,
}

pub(super) async fn recover_shards(
    api: State<Api>,
    JsonBody(body): JsonBody<RecoverBody>,
) -> Result<Json<Value>, ApiError> {
    let shards = api.cluster()?.recover_shards(&body.lost_brokers).await?;
    Ok(Json(json!({"recoveredShards": shards})))
}
