//! `felix limits`: the limits of the cluster.

use felix_admin::{Client, Error, Limits, LimitsResponse, PutLimits};
use serde_json::json;

use super::{Conflicts, stream_changes::to_usage_error};
use crate::{
    command::{ClusterLimits, NewLimit, Options},
    connection::Connection,
    exit::Failure,
    output,
};

/// Changes the limits of the cluster that the flags name, and prints all.
pub(crate) async fn of_cluster(
    flags: &ClusterLimits,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let mut conflicts = Conflicts::new(options);
    let limits = loop {
        match change_cluster(&api, flags).await {
            Ok(response) => break response.spec,
            Err(error) if conflicts.pause_after(&error).await => {}
            Err(error) => return Err(to_usage_error(error)),
        }
    };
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

pub(super) fn or_none(limit: Option<u64>) -> String {
    limit.map_or_else(|| "none".to_owned(), |limit| limit.to_string())
}
