//! The bodies of the admin API's answers, errors included.

use std::num::NonZeroU32;

use axum::{
    Json,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use felix_access::Mode;
use felix_catalogue::{Catalogue, ChangeError, StreamEntry, StreamSpec, SwapError};
use felix_wire::ErrorKind;
use serde::Serialize;

use super::storage::{StorageView, Troubles};
use crate::{
    admin::context::AdminContext,
    base::request_error::RequestError,
    net::udp::{Buffer, Buffers},
    shards::{catalogue::CatalogueError, shard::NamesError},
};

/// The broker itself.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BrokerView {
    cluster_id: String,
    broker_id: String,
    version: &'static str,
    uptime_seconds: u64,
    catalogue_version: u64,
    authentication: Mode,
    udp_buffers: BuffersView,
    #[serde(skip_serializing_if = "Option::is_none")]
    storage: Option<StorageView<u64>>,
    /// The SHA-256 of each CA of `peer_ca` that is in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_cas: Option<Vec<String>>,
}

#[derive(Serialize)]
struct BuffersView {
    receive: BufferView,
    send: BufferView,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BufferView {
    asked_bytes: u64,
    granted_bytes: u64,
}

impl BrokerView {
    pub(super) fn new(broker: &AdminContext) -> Self {
        Self {
            cluster_id: broker.identity.cluster_id.clone(),
            broker_id: broker.identity.broker_id.clone(),
            version: env!("CARGO_PKG_VERSION"),
            uptime_seconds: broker.clock.uptime().as_secs(),
            catalogue_version: broker.catalogue.current().version(),
            authentication: broker.catalogue.current().mode(),
            udp_buffers: (**broker.buffers.load()).into(),
            storage: StorageView::of_broker(broker.catalogue.streams()),
            peer_cas: broker.cluster.as_ref().map(|cluster| cluster.port.trusted_cas()),
        }
    }
}

impl From<Buffers> for BuffersView {
    fn from(buffers: Buffers) -> Self {
        Self {
            receive: buffers.receive.into(),
            send: buffers.send.into(),
        }
    }
}

impl From<Buffer> for BufferView {
    fn from(buffer: Buffer) -> Self {
        Self {
            asked_bytes: buffer.asked,
            granted_bytes: buffer.granted,
        }
    }
}

/// All streams.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StreamsView {
    pub(super) catalogue_version: u64,
    pub(super) streams: Vec<StreamView>,
}

/// One stream and the version of the catalogue that it was read from.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StreamAnswer {
    catalogue_version: u64,
    stream: StreamView,
}

impl StreamAnswer {
    pub(super) async fn of(broker: &AdminContext, catalogue: &Catalogue, name: &str) -> Option<Self> {
        let entry = catalogue.streams().get(name)?;
        let mut troubles = Troubles::everywhere(broker, Some(name)).await;
        Some(Self {
            catalogue_version: catalogue.version(),
            stream: StreamView::new(broker, name, entry, &mut troubles),
        })
    }
}

/// The version of the catalogue after a change.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct VersionView {
    pub(super) catalogue_version: u64,
}

/// One stream.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StreamView {
    name: String,
    incarnation: String,
    owner: Option<String>,
    spec: StreamSpec,
    /// RFC 3339, UTC.
    created_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    storage: Option<StorageView<Vec<usize>>>,
    /// The shards that have no leader, or whose broker is down.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting_shards: Vec<usize>,
    /// How often one of its shards has gone on without records that were lost with volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    losses: Option<NonZeroU32>,
}

impl StreamView {
    pub(super) fn new(
        broker: &AdminContext,
        name: &str,
        entry: &StreamEntry,
        troubles: &mut Troubles,
    ) -> Self {
        let waiting = broker.cluster.iter().flat_map(|cluster| {
            cluster
                .leaders_of(entry)
                .enumerate()
                .filter(|(_, leader)| !leader.is_some_and(|key| cluster.serves(key)))
        });
        let millis = i64::try_from(entry.created_at_ms).unwrap_or(i64::MAX);
        Self {
            name: name.to_owned(),
            incarnation: entry.incarnation.clone(),
            owner: entry.owner.clone(),
            spec: entry.spec.clone(),
            storage: entry.spec.class.has_logs().then(|| troubles.take(name)),
            waiting_shards: waiting.map(|(number, _)| number).collect(),
            losses: NonZeroU32::new(entry.shards.iter().map(|shard| shard.losses).sum()),
            created_at: jiff::Timestamp::from_millisecond(millis)
                .unwrap_or_default()
                .to_string(),
        }
    }
}

/// An error with its status; the body says whether to try again.
#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    body: Box<ErrorBody>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ErrorBody {
    code: &'static str,
    message: String,
    retry: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    catalogue_version: Option<u64>,
}

impl ApiError {
    fn new(status: StatusCode, code: &'static str, kind: ErrorKind, message: String) -> Self {
        let body = ErrorBody {
            code,
            message,
            retry: kind.as_str(),
            field: None,
            owner: None,
            catalogue_version: None,
        };
        Self {
            status,
            body: Box::new(body),
        }
    }

    pub(super) fn invalid(field: &str, message: String) -> Self {
        let mut error = Self::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "Invalid",
            ErrorKind::DoNotRetry,
            message,
        );
        error.body.field = Some(field.to_owned());
        error
    }

    pub(super) fn unauthenticated() -> Self {
        let message = "send the admin token as `Authorization: Bearer TOKEN`".to_owned();
        Self::new(
            StatusCode::UNAUTHORIZED,
            "Unauthenticated",
            ErrorKind::DoNotRetry,
            message,
        )
    }

    pub(super) fn no_such_stream() -> Self {
        let message = "there is no such stream".to_owned();
        Self::new(StatusCode::NOT_FOUND, "NotFound", ErrorKind::DoNotRetry, message)
    }

    pub(super) fn no_such_subscription() -> Self {
        let message = "the stream has no subscription of this name".to_owned();
        Self::new(StatusCode::NOT_FOUND, "NotFound", ErrorKind::DoNotRetry, message)
    }

    pub(super) fn no_peers() -> Self {
        let message = "this broker has no peers; set peer_ca, peer_cert and peer_key".to_owned();
        Self::new(StatusCode::NOT_FOUND, "NotFound", ErrorKind::DoNotRetry, message)
    }

    pub(super) fn not_serving(message: String) -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "NotServing",
            ErrorKind::Retry,
            message,
        )
    }

    pub(super) fn conflict(code: &'static str, message: String) -> Self {
        Self::new(StatusCode::CONFLICT, code, ErrorKind::DoNotRetry, message)
    }

    pub(super) fn no_such_path() -> Self {
        let message = "there is nothing at this path; the API is below /api/v1".to_owned();
        Self::new(
            StatusCode::NOT_FOUND,
            "NoSuchPath",
            ErrorKind::DoNotRetry,
            message,
        )
    }

    pub(super) fn method_not_allowed() -> Self {
        let message = "this path does not take that method".to_owned();
        Self::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "MethodNotAllowed",
            ErrorKind::DoNotRetry,
            message,
        )
    }
}

impl From<CatalogueError> for ApiError {
    fn from(error: CatalogueError) -> Self {
        match error {
            CatalogueError::Change(error) => error.into(),
            CatalogueError::Store(error) => error.into(),
            CatalogueError::Logs(_) => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "StoreFailed",
                ErrorKind::Retry,
                error.to_string(),
            ),
        }
    }
}

impl From<NamesError> for ApiError {
    fn from(error: NamesError) -> Self {
        RequestError::from(error).into()
    }
}

/// What this broker or another says about names.
impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        let code = error.refusal.code;
        if code.kind() == ErrorKind::DoNotRetry {
            return Self::no_such_subscription();
        }
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            code.name(),
            code.kind(),
            error.message,
        )
    }
}

impl From<ChangeError> for ApiError {
    fn from(error: ChangeError) -> Self {
        let message = error.to_string();
        let conflict = |code, kind| Self::new(StatusCode::CONFLICT, code, kind, message.clone());
        match error {
            ChangeError::OwnedByAnother { owner } => {
                let mut answer = conflict("OwnedByAnother", ErrorKind::DoNotRetry);
                answer.body.owner = Some(owner);
                answer
            }
            ChangeError::VersionConflict { actual, .. } => {
                let mut answer = conflict("VersionConflict", ErrorKind::Retry);
                answer.body.catalogue_version = Some(actual);
                answer
            }
            ChangeError::Immutable { field } => {
                let mut answer = conflict("Immutable", ErrorKind::DoNotRetry);
                answer.body.field = Some(field.to_owned());
                answer
            }
            ChangeError::Full => conflict("Full", ErrorKind::DoNotRetry),
            ChangeError::Invalid(error) => Self::invalid(error.field, error.message),
            ChangeError::Access(error) => Self::invalid(&error.field, error.message),
            ChangeError::NotFound => Self::no_such_stream(),
        }
    }
}

impl From<SwapError> for ApiError {
    fn from(error: SwapError) -> Self {
        let message = error.to_string();
        match error {
            SwapError::Conflict { actual, .. } => {
                let mut answer =
                    Self::new(StatusCode::CONFLICT, "VersionConflict", ErrorKind::Retry, message);
                answer.body.catalogue_version = Some(actual);
                answer
            }
            SwapError::Failed(_) => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "StoreFailed",
                ErrorKind::Retry,
                message,
            ),
            SwapError::NoMajority => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "NoMajority",
                ErrorKind::Retry,
                message,
            ),
            SwapError::Unknown(_) | SwapError::Unconfirmed => Self::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "StoreUnknown",
                ErrorKind::Unknown,
                message,
            ),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(self.body)).into_response()
    }
}
