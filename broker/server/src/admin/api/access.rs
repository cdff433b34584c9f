//! The part of the admin API that says how clients are known, and lists those that are connected.

use std::collections::BTreeMap;

use axum::{Json, extract::State};
use felix_access::{Authentication, Rule};
use felix_catalogue::{Catalogue, PutAuthentication};
use serde::{Deserialize, Serialize};

use super::{Api, answer::ApiError, body::JsonBody, peers::ask_others};
use crate::{auth::report::ClientsReport, peers::protocol::AdminRequest};

/// Largest body of a put, which may have the rules of all streams.
pub(super) const MAX_BODY_BYTES: usize = 8 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct PutBody {
    catalogue_version: Option<u64>,
    spec: Authentication,
    streams: Option<BTreeMap<String, Vec<Rule>>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AuthenticationView {
    catalogue_version: u64,
    spec: Authentication,
}

fn view(catalogue: &Catalogue) -> Json<AuthenticationView> {
    Json(AuthenticationView {
        catalogue_version: catalogue.version(),
        spec: catalogue
            .trust()
            .map(|trust| trust.spec().clone())
            .unwrap_or_default(),
    })
}

pub(super) async fn show(State(api): State<Api>) -> Json<AuthenticationView> {
    view(&api.broker.catalogue.current())
}

pub(super) async fn put(
    State(api): State<Api>,
    JsonBody(body): JsonBody<PutBody>,
) -> Result<Json<AuthenticationView>, ApiError> {
    let put = PutAuthentication {
        expected_version: body.catalogue_version,
        spec: body.spec,
        streams: body.streams.unwrap_or_default(),
    };
    let catalogue = api
        .broker
        .gate
        .put_authentication(&api.broker.catalogue, put)
        .await?;
    Ok(view(&catalogue))
}

pub(super) async fn list_clients(State(api): State<Api>) -> Json<ClientsReport> {
    let others = ask_others(&api.broker, AdminRequest::Clients).await;
    Json(others.into_iter().fold(
        ClientsReport::of(&api.broker.gate, api.broker.cluster.as_deref()).await,
        ClientsReport::merge,
    ))
}
