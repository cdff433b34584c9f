//! `felix limits` and `felix streams limit`.

use felix_admin::{Client, Error, Limits, LimitsResponse, PutLimits, PutStream, StreamSpec};
use serde_json::json;

use super::{
    no_such_stream,
    stream_changes::{OPERATOR_OWNER, OWNER, to_usage_error},
};
use crate::{
    command::{ClusterLimits, LimitStream, NewLimit, Options},
    connection::Connection,
    exit::Failure,
    output,
};

/// Maximum number of retries because the catalogue has changed since it was read. The first limit of a cluster always needs one.
const MAX_CONFLICTS: usize = 16;

/// Changes the limits of the cluster that the flags name, and prints all.
pub(crate) async fn of_cluster(
    flags: &ClusterLimits,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let changed = retry_conflicts(async || change_cluster(&api, flags).await).await;
    let limits = changed.map_err(to_failure)?.spec;
    let text = format!(
        "default retention bytes: {}; connections per identity: {}",
        or_none(limits.default_retention_bytes),
        or_none(limits.connections_per_identity.map(u64::from)),
    );
    output::result(&text, &json!(limits), options.json).await
}

async fn change_cluster(api: &Client, flags: &ClusterLimits) -> Result<LimitsResponse, Error> {
    let found = api.limits().await?;
    if !flags.is_change() {
        return Ok(found);
    }
    let spec = Limits {
        default_retention_bytes: flags
            .default_retention_bytes
            .map_or(found.spec.default_retention_bytes, NewLimit::value),
        connections_per_identity: flags
            .connections_per_identity
            .map_or(found.spec.connections_per_identity, NewLimit::value),
    };
    let catalogue_version = Some(found.catalogue_version);
    api.put_limits(&PutLimits {
        catalogue_version,
        spec,
    })
    .await
}

/// Changes the rate limit of a stream and nothing else, unless the operator manages the stream.
pub(crate) async fn of_stream(
    flags: &LimitStream,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let (name, limit) = (&flags.name, flags.publish_bytes_per_second.value());
    let changed = retry_conflicts(async || change_stream(&api, name, limit).await).await;
    changed.map_err(to_failure)??;
    let text = format!("stream {name}: publish bytes per second: {}", or_none(limit));
    let json = json!({ "stream": name, "publishBytesPerSecond": limit });
    output::result(&text, &json, options.json).await
}

async fn change_stream(api: &Client, name: &str, limit: Option<u64>) -> Result<Result<(), Failure>, Error> {
    let Some(found) = api.stream(name).await? else {
        return Ok(Err(no_such_stream(name)));
    };
    let owner = found.stream.owner.unwrap_or_else(|| OWNER.to_owned());
    if owner.starts_with(OPERATOR_OWNER) {
        return Ok(Err(Failure::permanent(format!(
            "the stream belongs to {owner}, so the operator would undo the change; set spec.publishBytesPerSecond there"
        ))));
    }
    let request = PutStream {
        owner,
        catalogue_version: Some(found.catalogue_version),
        spec: StreamSpec {
            publish_bytes_per_second: limit,
            ..found.stream.spec
        },
    };
    api.put_stream(name, &request).await.map(|_| Ok(()))
}

async fn retry_conflicts<T>(attempt: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    for _ in 0..MAX_CONFLICTS {
        match attempt().await {
            Err(error) if error.code() == Some("VersionConflict") => {}
            outcome => return outcome,
        }
    }
    attempt().await
}

fn to_failure(error: Error) -> Failure {
    if error.code() == Some("NoSuchPath") {
        return Failure::permanent("this broker has no limits; upgrade it");
    }
    to_usage_error(error)
}

fn or_none(limit: Option<u64>) -> String {
    limit.map_or_else(|| "none".to_owned(), |limit| limit.to_string())
}
