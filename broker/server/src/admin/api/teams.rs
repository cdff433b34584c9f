//! The routes that show and set the teams of the cluster, and reserve names of groups against them.

use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use felix_admin::{KAFKA_GROUP_PREFIX, MAX_SHARED_NAMES, ReserveName, SharedName, TeamsResponse, VolumeRoom};
use felix_broker_service::wiring::volume_size;
use felix_catalogue::{Catalogue, Resources, Teams};
use felix_kafka_protocol::groups::{MAX_GROUP_ID_BYTES, check_group_id};
use felix_wire::SubscriptionName;
use serde::Deserialize;

use super::{Api, body::JsonBody, error::ApiError};

/// Maximum size of a request's body in bytes. It holds the most teams that a cluster can have.
pub(super) const MAX_BODY_BYTES: usize = 512 << 10;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct PutBody {
    catalogue_version: Option<u64>,
    spec: Teams,
}

pub(super) async fn show(State(api): State<Api>) -> Json<TeamsResponse> {
    response(&api.broker.catalogue().current())
}

pub(super) async fn put(
    State(Api { node, broker, .. }): State<Api>,
    JsonBody(body): JsonBody<PutBody>,
) -> Result<Json<TeamsResponse>, ApiError> {
    let (node_id, size) = volume_size::measure(&broker);
    let changed = node.change_catalogue(|next| {
        next.put_teams(body.spec.clone(), body.catalogue_version)?;
        // The first stream may come before any other broker has recorded its size.
        next.record_volume(node_id, size);
        Ok(())
    });
    let ((), catalogue) = changed.await?;
    Ok(response(&catalogue))
}

pub(super) async fn reserve_name(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(body): JsonBody<ReserveName>,
) -> Result<StatusCode, ApiError> {
    api.live_stream(&stream)?;
    if let Some(group_id) = name.strip_prefix(KAFKA_GROUP_PREFIX) {
        let message = format!(
            "must have an id of 1 to {MAX_GROUP_ID_BYTES} printable bytes after {KAFKA_GROUP_PREFIX}"
        );
        check_group_id(group_id).map_err(|_| ApiError::invalid("group", message))?;
    } else {
        SubscriptionName::new(&name).map_err(|error| ApiError::invalid("group", error.to_string()))?;
    }
    api.node
        .change_catalogue(|next| next.reserve_name(&stream, &name, &body.namespace))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) const fn describe_resources(resources: Resources) -> felix_admin::Resources {
    felix_admin::Resources {
        disk_bytes: resources.disk_bytes,
        memory_bytes: resources.memory_bytes,
        shards: resources.shards,
    }
}

fn response(catalogue: &Catalogue) -> Json<TeamsResponse> {
    let mut response = TeamsResponse {
        catalogue_version: catalogue.version(),
        ..TeamsResponse::default()
    };
    response.spec.volume_bytes = catalogue.teams().volume_bytes;
    for (name, team) in &catalogue.teams().teams {
        let team = felix_admin::Team {
            budget: describe_resources(team.budget),
            default_max_bytes: team.default_max_bytes,
        };
        response.spec.teams.insert(name.clone(), team);
    }
    for (name, charge) in catalogue.charges() {
        response
            .charged
            .insert(name.to_owned(), describe_resources(charge));
    }
    for (node_id, room) in catalogue.rooms() {
        let member = catalogue.members().get(&node_id);
        response.volumes.push(VolumeRoom {
            broker: member
                .map(|member| member.contact.name.clone())
                .unwrap_or_default(),
            usable_bytes: room.usable_bytes,
            charged_bytes: room.charged_bytes,
        });
    }
    response
        .volumes
        .sort_by(|one, other| one.broker.cmp(&other.broker));
    if !catalogue.teams().teams.is_empty() {
        let shared = catalogue.shared_names().map(|shared| SharedName {
            stream: shared.stream.to_owned(),
            name: shared.name.to_owned(),
            namespaces: shared.namespaces.iter().cloned().collect(),
        });
        response.shared_names = Some(shared.take(MAX_SHARED_NAMES).collect());
    }
    Json(response)
}
