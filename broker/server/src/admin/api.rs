//! The router of the admin API under `/api/v1`. Every route needs a [bearer token](authentication).
//!
//! The responses are the types of `felix-admin`. A test compares the routes with `docs/src/admin-api.md`.

mod access;
mod authentication;
mod body;
mod broker;
mod cluster;
mod error;
mod group_settings;
mod groups;
mod jobs;
mod limits;
mod records;
mod repairs;
mod restores;
mod shards;
mod share_groups;
mod streams;
mod subscriptions;
mod teams;
mod transactions;

use std::sync::Arc;

use axum::{
    Router,
    extract::DefaultBodyLimit,
    middleware,
    routing::{delete, get, patch, post, put},
};
use felix_broker_kafka::Coordinator;
use felix_broker_service::{
    BrokerContext,
    streams::Stream,
    wiring::{FrontEnds, Node},
};
use tokio::sync::Semaphore;

use authentication::authenticate;
use error::ApiError;

/// Maximum size of a request's body in bytes. A spec has a few hundred.
const MAX_BODY_BYTES: usize = 64 << 10;

/// What the handlers share.
#[derive(Clone)]
struct Api {
    broker: Arc<BrokerContext>,
    coordinator: Arc<Coordinator>,
    front_ends: Arc<dyn FrontEnds>,
    node: Arc<Node>,
    uploads: Arc<Semaphore>,
}

impl Api {
    fn live_stream(&self, name: &str) -> Result<Arc<Stream>, ApiError> {
        let stream = self.broker.catalogue().streams().get(name);
        stream.ok_or_else(ApiError::no_such_stream)
    }
}

/// The routes above `route_layer` need a broker that serves. Those below it also work before it has joined its cluster.
pub(crate) fn router(
    node: Arc<Node>,
    coordinator: Arc<Coordinator>,
    front_ends: Arc<dyn FrontEnds>,
) -> Router {
    let uploads = Arc::new(Semaphore::new(restores::MAX_UPLOADS));
    let api = Api {
        broker: Arc::clone(node.context()),
        coordinator,
        front_ends,
        node,
        uploads,
    };
    Router::new()
        .route(
            "/api/v1/authentication",
            get(access::show)
                .put(access::put)
                .layer(DefaultBodyLimit::max(access::MAX_BODY_BYTES)),
        )
        .route("/api/v1/clients", get(access::list_clients))
        .route("/api/v1/room", get(broker::room))
        .route("/api/v1/limits", get(limits::show).put(limits::put))
        .route(
            "/api/v1/teams",
            get(teams::show)
                .put(teams::put)
                .layer(DefaultBodyLimit::max(teams::MAX_BODY_BYTES)),
        )
        .route("/api/v1/streams", get(streams::list))
        .route(
            "/api/v1/streams/{name}",
            get(streams::show).put(streams::put).delete(streams::delete),
        )
        .route("/api/v1/streams/{name}/owner", delete(streams::release_owner))
        .route("/api/v1/streams/{name}/shards", get(shards::list))
        .route("/api/v1/streams/{name}/delete-records", post(records::delete))
        .route("/api/v1/streams/{name}/subscriptions", get(subscriptions::list))
        .route(
            "/api/v1/streams/{name}/subscriptions/{subscription}",
            delete(subscriptions::delete),
        )
        .merge(group_routes())
        .route("/api/v1/transactions", get(transactions::list))
        .route("/api/v1/transactions/abort", post(transactions::abort))
        .merge(restore_routes())
        .route("/api/v1/cluster/nodes", patch(cluster::patch_nodes))
        .route("/api/v1/cluster/brokers/{id}", delete(cluster::remove_broker))
        .route(
            "/api/v1/cluster/brokers/{id}/drain",
            put(cluster::drain).delete(cluster::drain),
        )
        .route(
            "/api/v1/cluster/brokers/{id}/zone",
            put(cluster::put_zone).delete(cluster::delete_zone),
        )
        .route(
            "/api/v1/cluster/brokers/{id}/may-stop",
            get(cluster::member_may_stop),
        )
        .route("/api/v1/cluster/recover-shards", post(cluster::recover_shards))
        .route_layer(middleware::from_fn_with_state(
            api.clone(),
            cluster::require_serving,
        ))
        .route("/api/v1/broker", get(broker::show))
        .route("/api/v1/cluster", get(cluster::show))
        .route("/api/v1/cluster/may-stop", get(cluster::may_stop))
        .route("/api/v1/cluster/found", post(cluster::bootstrap))
        .route("/api/v1/cluster/recover", post(cluster::recover))
        .route("/api/v1/cluster/trust-volume", post(cluster::trust_volume))
        .fallback(async || ApiError::no_such_path())
        .method_not_allowed_fallback(async || ApiError::method_not_allowed())
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(api.clone(), authenticate))
        .with_state(api)
}

fn group_routes() -> Router<Api> {
    Router::new()
        .route(
            "/api/v1/streams/{name}/groups",
            get(groups::list).put(group_settings::put_of_owner),
        )
        .route(
            "/api/v1/streams/{name}/groups/{group}",
            put(group_settings::create)
                .patch(group_settings::update)
                .delete(groups::delete),
        )
        .route(
            "/api/v1/streams/{name}/groups/{group}/settings",
            delete(group_settings::remove),
        )
        .route("/api/v1/streams/{name}/groups/{group}/jobs", get(jobs::list))
        .route("/api/v1/streams/{name}/groups/{group}/reset", post(groups::reset))
        .route(
            "/api/v1/streams/{name}/groups/{group}/reserve",
            post(teams::reserve_name),
        )
        .route(
            "/api/v1/streams/{name}/groups/{group}/redrive",
            post(groups::redrive),
        )
        .route(
            "/api/v1/streams/{name}/groups/{group}/repair",
            post(repairs::repair),
        )
        .route(
            "/api/v1/streams/{name}/groups/{group}/unfinished",
            get(groups::unfinished),
        )
}

fn restore_routes() -> Router<Api> {
    Router::new()
        .route(
            "/api/v1/restores/{name}",
            put(restores::begin).delete(restores::cancel),
        )
        .route(
            "/api/v1/restores/{name}/shards/{shard}",
            put(restores::upload_shard),
        )
        .route(
            "/api/v1/restores/{name}/kafka-groups/{group}",
            put(restores::put_kafka_group),
        )
        .route(
            "/api/v1/restores/{name}/group-names",
            put(restores::put_group_names).layer(DefaultBodyLimit::max(restores::MAX_NAMES_BYTES)),
        )
        .route(
            "/api/v1/restores/{name}/group-settings",
            put(group_settings::restore),
        )
        .route(
            "/api/v1/restores/{name}/share-groups/{group}",
            put(share_groups::restore),
        )
        .route("/api/v1/restores/{name}/finish", post(restores::finish))
}
