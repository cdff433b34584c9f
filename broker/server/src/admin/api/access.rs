//! The routes that configure authentication and list the connected clients.

use std::collections::BTreeMap;

use axum::{Json, extract::State};
use felix_access::{Authentication, Rule};
use felix_admin::{AuthenticationResponse, ClientList};
use felix_catalogue::{Catalogue, PutAuthentication};
use serde::Deserialize;

use super::{Api, body::JsonBody, error::ApiError};

/// Maximum size of the body of a `PUT`, which may hold the rules of all streams.
pub(super) const MAX_BODY_BYTES: usize = 8 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct PutBody {
    catalogue_version: Option<u64>,
    spec: Authentication,
    streams: Option<BTreeMap<String, Vec<Rule>>>,
}

fn view(catalogue: &Catalogue, unknown_streams: Vec<String>) -> Json<AuthenticationResponse<Authentication>> {
    Json(AuthenticationResponse {
        catalogue_version: catalogue.version(),
        spec: catalogue
            .trust()
            .map(|trust| trust.spec().clone())
            .unwrap_or_default(),
        unknown_streams,
    })
}

pub(super) async fn show(State(api): State<Api>) -> Json<AuthenticationResponse<Authentication>> {
    view(&api.broker.catalogue().current(), Vec::new())
}

pub(super) async fn put(
    State(api): State<Api>,
    JsonBody(body): JsonBody<PutBody>,
) -> Result<Json<AuthenticationResponse<Authentication>>, ApiError> {
    let put = PutAuthentication {
        expected_version: body.catalogue_version,
        spec: body.spec,
        streams: body.streams.unwrap_or_default(),
    };
    let mut names = Vec::from_iter(put.streams.keys().cloned());
    let catalogue = api.node.put_authentication(put).await?;
    // They are no error, because the operator also sends the rules of streams that it has yet to create.
    names.retain(|name| !catalogue.streams().contains_key(name));
    Ok(view(&catalogue, names))
}

pub(super) async fn list_clients(State(api): State<Api>) -> Json<ClientList> {
    Json(api.node.list_clients().await)
}
