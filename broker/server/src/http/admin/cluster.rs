//! The part of the admin API that shows, founds and repairs a cluster.

use axum::{
    Json,
    extract::{Path, Request, State},
    http::Method,
    middleware::Next,
    response::{IntoResponse, Response},
};
use felix_store::Store as _;
use tokio::time;

use super::{Api, answer::ApiError};
use crate::cluster::{Cluster, protocol::BRIEFLY, report::ClusterReport};

impl Api {
    fn cluster(&self) -> Result<&Cluster, ApiError> {
        self.broker.cluster.as_deref().ok_or_else(ApiError::no_peers)
    }
}

/// Keeps a broker that does not serve from answering with an empty or old catalogue, and lets reads see all earlier changes.
pub(super) async fn require_serving(State(api): State<Api>, request: Request, next: Next) -> Response {
    if let Some(cluster) = &api.broker.cluster {
        if let Some(problem) = cluster.problem() {
            return ApiError::not_serving(problem).into_response();
        }
        if request.method() == Method::GET {
            // Without a majority the answer shows what this broker serves.
            time::timeout(BRIEFLY, cluster.catch_up()).await.ok();
        }
    }
    next.run(request).await
}

pub(super) async fn show(State(api): State<Api>) -> Result<Json<ClusterReport>, ApiError> {
    Ok(Json(ClusterReport::of(api.cluster()?)))
}

pub(super) async fn found(api: State<Api>) -> Result<Json<ClusterReport>, ApiError> {
    api.cluster()?
        .found()
        .await
        .map_err(|reason| ApiError::conflict("AlreadyFounded", reason))?;
    show(api).await
}

pub(super) async fn recover(api: State<Api>) -> Result<Json<ClusterReport>, ApiError> {
    api.cluster()?
        .recover()
        .await
        .map_err(|reason| ApiError::conflict("NotRecovered", reason))?;
    show(api).await
}

pub(super) async fn remove_broker(
    api: State<Api>,
    Path(id): Path<String>,
) -> Result<Json<ClusterReport>, ApiError> {
    api.cluster()?;
    api.broker
        .catalogue
        .change(|next| next.remove_broker(crate::cluster::protocol::key_of(&id), true))
        .await?;
    show(api).await
}
