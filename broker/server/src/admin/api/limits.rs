//! The routes that show and set the limits of the cluster.

use axum::{Json, extract::State};
use felix_admin::LimitsResponse;
use felix_catalogue::{Catalogue, Limits};
use serde::Deserialize;

use super::{Api, body::JsonBody, error::ApiError};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct PutBody {
    catalogue_version: Option<u64>,
    spec: Limits,
}

/// The limits of clients, as the admin API shows them.
pub(super) fn describe(catalogue: &Catalogue) -> felix_admin::Limits {
    let limits = catalogue.limits();
    felix_admin::Limits {
        default_retention_bytes: limits.default_retention_bytes,
        connections_per_identity: limits.connections_per_identity,
    }
}

fn response(catalogue: &Catalogue) -> Json<LimitsResponse> {
    Json(LimitsResponse {
        catalogue_version: catalogue.version(),
        spec: describe(catalogue),
    })
}

pub(super) async fn show(State(api): State<Api>) -> Json<LimitsResponse> {
    response(&api.broker.catalogue().current())
}

pub(super) async fn put(
    State(Api { node, .. }): State<Api>,
    JsonBody(body): JsonBody<PutBody>,
) -> Result<Json<LimitsResponse>, ApiError> {
    let changed = node.change_catalogue(|next| next.put_limits(body.spec, body.catalogue_version));
    let ((), catalogue) = changed.await?;
    Ok(response(&catalogue))
}
