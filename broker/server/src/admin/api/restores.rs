//! The routes that restore a stream: they begin, upload each shard, set the offsets of Kafka's groups and the users of names, and finish or cancel.

use std::{collections::BTreeMap, time::Duration};

use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State, rejection::QueryRejection},
    http::StatusCode,
};
use felix_admin::{KAFKA_OWNER, Restore, Upload};
use felix_broker_kafka::RestoreOffsets;
use felix_broker_service::{
    streams::{NewStream, PutMode, StreamManager},
    wiring::UploadError,
};
use felix_catalogue::{GroupNames, Growth, ShardRef, StreamSpec, TopicExtras};
use felix_kafka_protocol::topic_settings::MAX_DECLARED_BYTES;
use felix_log::losses_before;
use felix_wire::{Incarnation, Offset, StreamName};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::Deserialize;
use tokio::time::timeout;

use super::{Api, body::JsonBody, error::ApiError};

/// Maximum number of uploads through one broker. Each may hold a batch of the largest size.
pub(super) const MAX_UPLOADS: usize = 3;
/// All names that a cluster records fit into a body of this size.
pub(super) const MAX_NAMES_BYTES: usize = 8 << 20;
/// How long a refused upload is still read. Closing a socket with unread bytes resets the connection, and the client would lose the
/// response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// JSON may escape more than the limit of a topic's settings counts.
const MAX_TOPIC_SETTINGS_BYTES: usize = 2 * MAX_DECLARED_BYTES;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BeginQuery {
    /// The second half of the incarnation. It identifies the backup from which the stream was restored.
    origin: Option<u64>,
    /// A JSON object. With it, Kafka's clients own the stream.
    topic_settings: Option<String>,
    topic_replicas: Option<u8>,
}

/// A [`felix_admin::BeginRestore`], with the growths of a stream that has had any.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct BeginBody {
    spec: StreamSpec,
    default_retention_bytes: Option<u64>,
    ends: Vec<u64>,
    #[serde(default)]
    growths: Vec<felix_admin::Growth>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IncarnationQuery {
    incarnation: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UploadQuery {
    incarnation: String,
    first: u64,
    bytes: u64,
}

pub(super) fn incarnation(
    query: Result<Query<IncarnationQuery>, QueryRejection>,
) -> Result<String, ApiError> {
    let missing = || ApiError::invalid("incarnation", "is missing; send that of the restore".to_owned());
    query?.0.incarnation.ok_or_else(missing)
}

fn parse_topic_settings(text: &str) -> Result<BTreeMap<String, String>, ApiError> {
    let parsed = serde_json::from_str(text).ok();
    parsed
        .filter(|_| text.len() <= MAX_TOPIC_SETTINGS_BYTES)
        .ok_or_else(|| {
            let message =
                format!("must be a JSON object of strings, with at most {MAX_TOPIC_SETTINGS_BYTES} bytes");
            ApiError::invalid("topicSettings", message)
        })
}

fn to_stored(growth: felix_admin::Growth) -> Growth {
    // The catalogue refuses a count that is too high.
    let count = |shards: u32| shards.try_into().unwrap_or(u16::MAX);
    Growth {
        from: count(growth.from),
        to: count(growth.to),
        version: 0,
        at_ms: growth.at_ms,
        keeps_ids: growth.keeps_ids,
        cuts: growth.cuts,
    }
}

pub(super) async fn begin(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<BeginQuery>, QueryRejection>,
    JsonBody(body): JsonBody<BeginBody>,
) -> Result<Json<Restore>, ApiError> {
    StreamName::new(&name).map_err(|error| ApiError::invalid("name", error.to_string()))?;
    let Query(query) = query?;
    let topic_settings = query
        .topic_settings
        .as_deref()
        .map(parse_topic_settings)
        .transpose()?;
    let origin = query.origin.unwrap_or_else(rand::random);
    let incarnation = Incarnation((u128::from(rand::random::<u64>()) << 64) | u128::from(origin)).to_string();
    let epochs = Vec::from_iter(body.ends.iter().map(|end| losses_before(Offset(*end))));
    let growths = Vec::from_iter(body.growths.into_iter().map(to_stored));
    let new = NewStream {
        name: &name,
        owner: "restore",
        spec: body.spec,
        mode: PutMode::Restore {
            incarnation: &incarnation,
            default_retention_bytes: body.default_retention_bytes,
            epochs: &epochs,
            growths: &growths,
        },
    };
    StreamManager::new(&api.broker).put(new).await?;
    if let Some(settings) = topic_settings {
        let extras = TopicExtras {
            settings,
            replicas: query.topic_replicas,
            lifts_default_retention: false,
        };
        api.node
            .change_catalogue(|next| next.restore_as_topic(&name, &incarnation, KAFKA_OWNER, &extras))
            .await?;
    }
    tracing::info!(stream = name, "a restore begins");
    Ok(Json(Restore { name, incarnation }))
}

pub(super) async fn upload_shard(
    State(api): State<Api>,
    Path((stream, shard)): Path<(String, u32)>,
    query: Result<Query<UploadQuery>, QueryRejection>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let mut body = body.into_data_stream();
    let uploaded = async {
        let Query(UploadQuery {
            incarnation,
            first,
            bytes,
        }) = query?;
        let _permit = api.uploads.try_acquire().map_err(|_| {
            UploadError::transient(format!(
                "the broker takes {MAX_UPLOADS} uploads at a time; try again"
            ))
        })?;
        let service = api.broker.catalogue();
        service.catch_up().await?;
        let catalogue = service.current();
        let shards = catalogue.restore(&stream, &incarnation)?.stream.shards.len();
        let at = ShardRef {
            stream,
            incarnation,
            shard,
        };
        let no_shard = || ApiError::invalid("shard", format!("must be below {shards}"));
        let to = catalogue.upload_target(&at)?.ok_or_else(no_shard)?;
        let upload = Upload { first, bytes };
        let chunks = (&mut body).map_err(UploadError::transient);
        api.node.upload_shard(to, &at, upload, chunks).await?;
        Ok(StatusCode::NO_CONTENT)
    };
    let uploaded = uploaded.await;
    tokio::spawn(timeout(DRAIN_TIMEOUT, async move {
        while let Some(Ok(_)) = body.next().await {}
    }));
    uploaded
}

pub(super) async fn put_kafka_group(
    State(api): State<Api>,
    Path((name, group)): Path<(String, String)>,
    query: Result<Query<IncarnationQuery>, QueryRejection>,
    JsonBody(offsets): JsonBody<Vec<i64>>,
) -> Result<StatusCode, ApiError> {
    api.broker.catalogue().catch_up().await?;
    let catalogue = api.broker.catalogue().current();
    let incarnation = incarnation(query)?;
    if offsets.len() != catalogue.restore(&name, &incarnation)?.stream.shards.len() {
        return Err(ApiError::invalid(
            "body",
            "must have one offset for each shard".to_owned(),
        ));
    }
    let restore = Restore { name, incarnation };
    let request = RestoreOffsets {
        restore,
        group,
        offsets,
    };
    api.coordinator.restore(&request).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn put_group_names(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<IncarnationQuery>, QueryRejection>,
    JsonBody(records): JsonBody<GroupNames>,
) -> Result<StatusCode, ApiError> {
    let incarnation = incarnation(query)?;
    api.node
        .change_catalogue(|next| next.restore_group_names(&name, &incarnation, &records))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn finish(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<IncarnationQuery>, QueryRejection>,
) -> Result<StatusCode, ApiError> {
    let incarnation = incarnation(query)?;
    api.node
        .change_catalogue(|next| next.finish_restore(&name, &incarnation))
        .await?;
    tracing::info!(
        stream = name,
        "a stream is restored from a backup; its offsets jump, and its restored consumers get a gap there"
    );
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn cancel(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<IncarnationQuery>, QueryRejection>,
) -> Result<StatusCode, ApiError> {
    let incarnation = query?.0.incarnation;
    let cancelled = api.node.change_catalogue(|next| {
        let is_meant = incarnation
            .as_ref()
            .is_none_or(|meant| next.restore(&name, meant).is_ok());
        Ok(is_meant && next.cancel_restore(&name))
    });
    let (was_there, _) = cancelled.await?;
    was_there
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(ApiError::no_such_stream)
}
