//! The routes that list, show, create, change, delete and release streams.

use std::collections::BTreeMap;

use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
    http::StatusCode,
};
use felix_admin::{CatalogueVersion, Growth, Stream, StreamList, StreamResponse};
use felix_broker_service::{
    BrokerContext,
    routing::requests::UnhealthyLogs,
    streams::{NewStream, PutMode, StreamManager, Unowned, revision},
    wiring::log_health,
};
use felix_catalogue::{Catalogue, Omitted, PutOutcome, StreamEntry, StreamSpec};
use felix_wire::StreamName;
use serde::{Deserialize, Serialize};

use super::{
    Api,
    body::BodyAndJson,
    error::ApiError,
    group_settings::{self, GroupBody},
    teams::describe_resources,
};

pub(super) async fn list(State(api): State<Api>) -> Json<StreamList<StreamSpec>> {
    let catalogue = api.broker.catalogue().current();
    let mut health = log_health::collect(&api.broker, None).await;
    let streams = catalogue
        .streams()
        .iter()
        .map(|(name, entry)| describe(&api.broker, name, entry, &mut health))
        .collect();
    Json(StreamList {
        catalogue_version: catalogue.version(),
        streams,
        restoring: catalogue.restores().keys().cloned().collect(),
    })
}

/// The response of the routes that show or change one stream.
#[derive(Serialize)]
pub(super) struct OneStream {
    #[serde(flatten)]
    response: StreamResponse<StreamSpec>,
    revision: String,
}

pub(super) async fn show(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<OneStream>, ApiError> {
    let catalogue = api.broker.catalogue().current();
    response(&api.broker, &catalogue, &name)
        .await
        .map(Json)
        .ok_or_else(ApiError::no_such_stream)
}

/// The body of a `PUT`. Unlike [`felix_admin::PutStream`], it rejects unknown fields.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct PutBody {
    owner: String,
    catalogue_version: Option<u64>,
    #[serde(default)]
    spec: StreamSpec,
    #[serde(default)]
    groups: BTreeMap<String, GroupBody>,
}

/// The query of a `PUT`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PutQuery {
    revision: Option<String>,
    #[serde(default)]
    discard_records: bool,
}

pub(super) async fn put(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<PutQuery>, QueryRejection>,
    BodyAndJson(body, sent): BodyAndJson<PutBody>,
) -> Result<(StatusCode, Json<OneStream>), ApiError> {
    let name = StreamName::new(&name).map_err(|error| ApiError::invalid("name", error.to_string()))?;
    let Query(query) = query?;
    if query.revision.is_some() && body.catalogue_version.is_none() {
        let message = "is needed beside revision; give the version that you have read";
        return Err(ApiError::invalid("catalogueVersion", message.to_owned()));
    }
    let groups = group_settings::parse_specs(&api.broker, body.groups)?;
    let new = NewStream {
        name: name.as_str(),
        owner: &body.owner,
        spec: body.spec,
        mode: PutMode::CreateOrChange {
            expected_version: body.catalogue_version,
            expected_revision: query.revision.as_deref(),
            omitted: Omitted::in_json(&sent["spec"]),
            discards_records: query.discard_records,
            groups: &groups,
        },
    };
    let (outcome, catalogue) = StreamManager::new(&api.broker).put(new).await?;
    let status = match outcome {
        PutOutcome::Created => StatusCode::CREATED,
        PutOutcome::Changed | PutOutcome::Same => StatusCode::OK,
    };
    let body = response(&api.broker, &catalogue, name.as_str())
        .await
        .ok_or_else(ApiError::no_such_stream)?;
    Ok((status, Json(body)))
}

/// The query of both `DELETE` routes.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct DeleteQuery {
    owner: String,
    catalogue_version: Option<u64>,
}

pub(super) async fn delete(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
) -> Result<Json<CatalogueVersion>, ApiError> {
    let Query(query) = query?;
    let catalogue = StreamManager::new(&api.broker)
        .delete(&name, &query.owner, query.catalogue_version, Unowned::Delete)
        .await?;
    Ok(Json(CatalogueVersion {
        catalogue_version: catalogue.version(),
    }))
}

pub(super) async fn release_owner(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
) -> Result<Json<OneStream>, ApiError> {
    let Query(query) = query?;
    let catalogue = StreamManager::new(&api.broker)
        .release(&name, &query.owner, query.catalogue_version)
        .await?;
    response(&api.broker, &catalogue, &name)
        .await
        .map(Json)
        .ok_or_else(ApiError::no_such_stream)
}

/// `None` if the catalogue has no such stream.
pub(super) async fn response(broker: &BrokerContext, catalogue: &Catalogue, name: &str) -> Option<OneStream> {
    let entry = catalogue.streams().get(name)?;
    let mut health = log_health::collect(broker, Some(name)).await;
    let response = StreamResponse {
        catalogue_version: catalogue.version(),
        stream: describe(broker, name, entry, &mut health),
    };
    Some(OneStream {
        response,
        revision: revision(catalogue, name),
    })
}

fn describe(
    broker: &BrokerContext,
    name: &str,
    entry: &StreamEntry,
    health: &mut UnhealthyLogs,
) -> Stream<StreamSpec> {
    let waiting = broker.cluster().into_iter().flat_map(|cluster| {
        cluster
            .leaders_of(entry)
            .enumerate()
            .filter(|(_, leader)| !leader.is_some_and(|key| cluster.serves(key)))
    });
    let losses = entry
        .shards
        .iter()
        .map(|shard| u64::from(shard.losses_since_restore()));
    let growths = entry.growths.iter().map(|growth| Growth {
        from: growth.from.into(),
        to: growth.to.into(),
        at_ms: growth.at_ms,
        keeps_ids: growth.keeps_ids,
        cuts: growth.cuts.clone(),
    });
    Stream {
        name: name.to_owned(),
        incarnation: entry.incarnation.clone(),
        owner: entry.owner.clone(),
        spec: entry.requested_spec(),
        default_retention_bytes: entry.default_retention_bytes,
        default_max_bytes: entry.default_max_bytes,
        charge: entry
            .spec
            .team
            .is_some()
            .then(|| describe_resources(entry.spec.charge())),
        topic_settings: felix_broker_kafka::topic_settings_of(entry),
        topic_replicas: entry.topic_replicas,
        storage: entry
            .spec
            .class
            .has_logs()
            .then(|| health.remove(name).unwrap_or_default()),
        waiting_shards: waiting.map(|(number, _)| number).collect(),
        losses: Some(losses.sum()).filter(|losses| *losses > 0),
        restored_at: entry.restored_at_ms().map(format_time),
        growths: growths.collect(),
        groups: group_settings::describe_stored(broker, name, entry),
        created_at: format_time(entry.created_at_ms),
        warnings: Vec::from_iter(entry.spec.warning().map(str::to_owned)),
    }
}

/// Milliseconds since 1970 in the form of RFC 3339.
fn format_time(millis: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(millis).unwrap_or(i64::MAX));
    time.unwrap_or_default().to_string()
}
