//! The admin API under `/api/v1`: what the broker is, which streams it has, and who may use them. All of it needs the bearer token.

mod access;
mod answer;
mod body;
mod cluster;
mod peers;
mod storage;
mod subscriptions;
mod token;

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{DefaultBodyLimit, Path, Query, Request, State, rejection::QueryRejection},
    http::StatusCode,
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{delete, get, post, put},
};
use felix_catalogue::{PutOutcome, StreamSpec};
use felix_wire::StreamName;
use serde::Deserialize;

use answer::{ApiError, BrokerView, StreamAnswer, StreamView, StreamsView};
use body::JsonBody;
pub(crate) use peers::answer_peer;
pub(crate) use storage::{ShardsView, Troubles};
pub(crate) use token::AdminToken;
pub use token::TokenError;

use crate::{
    admin::context::AdminContext,
    shards::{catalogue::NewStream, streams::Stream},
};

/// Largest body of a request in bytes: a spec has a few hundred.
const MAX_BODY_BYTES: usize = 64 << 10;

/// What the handlers share.
#[derive(Clone)]
struct Api {
    broker: Arc<AdminContext>,
    token: Arc<AdminToken>,
}

impl Api {
    fn live_stream(&self, name: &str) -> Result<Arc<Stream>, ApiError> {
        let stream = self.broker.catalogue.streams().get(name);
        stream.ok_or_else(ApiError::no_such_stream)
    }
}

/// All of the API.
pub(crate) fn router(broker: Arc<AdminContext>, token: Arc<AdminToken>) -> Router {
    let api = Api { broker, token };
    Router::new()
        .route(
            "/api/v1/authentication",
            get(access::show)
                .put(access::put)
                .layer(DefaultBodyLimit::max(access::MAX_BODY_BYTES)),
        )
        .route("/api/v1/clients", get(access::list_clients))
        .route("/api/v1/streams", get(list_streams))
        .route(
            "/api/v1/streams/{name}",
            get(show_stream).put(put_stream).delete(delete_stream),
        )
        .route("/api/v1/streams/{name}/owner", delete(release_owner))
        .route("/api/v1/streams/{name}/shards", get(list_shards))
        .route("/api/v1/streams/{name}/subscriptions", get(subscriptions::list))
        .route(
            "/api/v1/streams/{name}/subscriptions/{subscription}",
            delete(subscriptions::delete),
        )
        .route("/api/v1/cluster/brokers/{id}", delete(cluster::remove_broker))
        .route(
            "/api/v1/cluster/brokers/{id}/drain",
            put(cluster::drain).delete(cluster::drain),
        )
        .route("/api/v1/cluster/recover-shards", post(cluster::recover_shards))
        .route_layer(middleware::from_fn_with_state(
            api.clone(),
            cluster::require_serving,
        ))
        .route("/api/v1/broker", get(show_broker))
        .route("/api/v1/cluster", get(cluster::show))
        .route("/api/v1/cluster/may-stop", get(cluster::may_stop))
        .route("/api/v1/cluster/found", post(cluster::found))
        .route("/api/v1/cluster/recover", post(cluster::recover))
        .route("/api/v1/cluster/trust-volume", post(cluster::trust_volume))
        .fallback(async || ApiError::no_such_path())
        .method_not_allowed_fallback(async || ApiError::method_not_allowed())
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(api.clone(), authenticate))
        .with_state(api)
}

async fn authenticate(State(api): State<Api>, request: Request, next: Next) -> Response {
    if api.token.is_carried_by(request.headers()) {
        next.run(request).await
    } else {
        ApiError::unauthenticated().into_response()
    }
}

async fn show_broker(State(api): State<Api>) -> Json<BrokerView> {
    Json(BrokerView::new(&api.broker))
}

async fn list_streams(State(api): State<Api>) -> Json<StreamsView> {
    let catalogue = api.broker.catalogue.current();
    let mut troubles = Troubles::everywhere(&api.broker, None).await;
    let streams = catalogue
        .streams()
        .iter()
        .map(|(name, entry)| StreamView::new(&api.broker, name, entry, &mut troubles))
        .collect();
    Json(StreamsView {
        catalogue_version: catalogue.version(),
        streams,
    })
}

async fn show_stream(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<StreamAnswer>, ApiError> {
    let catalogue = api.broker.catalogue.current();
    StreamAnswer::of(&api.broker, &catalogue, &name)
        .await
        .map(Json)
        .ok_or_else(ApiError::no_such_stream)
}

async fn list_shards(State(api): State<Api>, Path(name): Path<String>) -> Result<Json<ShardsView>, ApiError> {
    let stream = api.live_stream(&name)?;
    Ok(Json(ShardsView::of(&api.broker, &stream).await))
}

/// The body of a put.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct PutBody {
    owner: String,
    catalogue_version: Option<u64>,
    #[serde(default)]
    spec: StreamSpec,
}

async fn put_stream(
    State(api): State<Api>,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<PutBody>,
) -> Result<(StatusCode, Json<StreamAnswer>), ApiError> {
    let name = StreamName::new(&name).map_err(|error| ApiError::invalid("name", error.to_string()))?;
    let request = NewStream {
        name: &name,
        owner: &body.owner,
        expected_version: body.catalogue_version,
        spec: body.spec,
        away: api
            .broker
            .cluster
            .as_ref()
            .map(|cluster| cluster.without_heartbeat())
            .unwrap_or_default(),
    };
    let (outcome, catalogue) = api.broker.catalogue.put(request).await?;
    let status = match outcome {
        PutOutcome::Created => StatusCode::CREATED,
        PutOutcome::Changed | PutOutcome::Same => StatusCode::OK,
    };
    let answer = StreamAnswer::of(&api.broker, &catalogue, name.as_str())
        .await
        .ok_or_else(ApiError::no_such_stream)?;
    Ok((status, Json(answer)))
}

/// The query of a delete.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct DeleteQuery {
    owner: String,
    catalogue_version: Option<u64>,
}

async fn delete_stream(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
) -> Result<Json<answer::VersionView>, ApiError> {
    let Query(query) = query.map_err(|rejection| ApiError::invalid("query", rejection.body_text()))?;
    let catalogue = api
        .broker
        .catalogue
        .delete(&name, &query.owner, query.catalogue_version)
        .await?;
    Ok(Json(answer::VersionView {
        catalogue_version: catalogue.version(),
    }))
}

async fn release_owner(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
) -> Result<Json<StreamAnswer>, ApiError> {
    let Query(query) = query.map_err(|rejection| ApiError::invalid("query", rejection.body_text()))?;
    let catalogue = api
        .broker
        .catalogue
        .release(&name, &query.owner, query.catalogue_version)
        .await?;
    StreamAnswer::of(&api.broker, &catalogue, &name)
        .await
        .map(Json)
        .ok_or_else(ApiError::no_such_stream)
}
