//! The error responses of the admin API: the status and the code for each error of the broker.

use axum::{
    Json,
    extract::rejection::QueryRejection,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use felix_admin::ErrorBody;
use felix_broker_service::{
    RequestError, streams::CatalogueError, table::ControlStateError, wiring::UploadError,
};
use felix_catalogue::{
    BudgetRefusal, ChangeError, GrowthRefusal, RestoreRefusal, SettingsRefusal, SwapError,
};
use felix_wire::{ErrorCode, ErrorKind};

/// An error with its status; the body says whether to try again.
#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    body: Box<ErrorBody>,
}

impl ApiError {
    fn new(status: StatusCode, code: &'static str, kind: ErrorKind, message: String) -> Self {
        let body = ErrorBody {
            code: code.to_owned(),
            message,
            retry: kind.as_str().to_owned(),
            ..ErrorBody::default()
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
        let message = "send the admin token as `Authorization: Bearer TOKEN`; a client's token shows only the groups and jobs of a stream that it may read".to_owned();
        Self::new(
            StatusCode::UNAUTHORIZED,
            "Unauthenticated",
            ErrorKind::DoNotRetry,
            message,
        )
    }

    pub(super) fn no_such_stream() -> Self {
        Self::not_found("there is no such stream")
    }

    pub(super) fn no_such_subscription() -> Self {
        Self::not_found("the stream has no subscription of this name")
    }

    pub(super) fn no_such_group() -> Self {
        Self::not_found("the stream has no group of this name")
    }

    pub(super) fn no_such_transaction() -> Self {
        Self::not_found("there is no such open transaction; it may have ended")
    }

    pub(super) fn group_has_members() -> Self {
        let message = "the group has members; stop them, and try again".to_owned();
        Self::conflict("HasMembers", message)
    }

    pub(super) fn no_peers() -> Self {
        Self::not_found("this broker has no peers; set peer_ca, peer_cert and peer_key")
    }

    fn not_found(message: &str) -> Self {
        Self::new(
            StatusCode::NOT_FOUND,
            "NotFound",
            ErrorKind::DoNotRetry,
            message.to_owned(),
        )
    }

    /// A failure that passes, so the client should try again.
    fn unavailable(code: &'static str, message: String) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, code, ErrorKind::Retry, message)
    }

    pub(super) fn not_serving(message: String) -> Self {
        Self::unavailable("NotServing", message)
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
            CatalogueError::Logs(_) => Self::unavailable("StoreFailed", error.to_string()),
        }
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> Self {
        Self::invalid("query", rejection.body_text())
    }
}

impl From<UploadError> for ApiError {
    fn from(error: UploadError) -> Self {
        if error.is_transient {
            return Self::unavailable("UploadFailed", error.message);
        }
        Self::conflict("RestoreRefused", error.message)
    }
}

impl From<ControlStateError> for ApiError {
    fn from(error: ControlStateError) -> Self {
        RequestError::from(error).into()
    }
}

/// An error about named subscriptions or groups, from this broker or from a peer.
impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        let code = error.refusal.code;
        if matches!(
            code,
            ErrorCode::UpgradeInProgress | ErrorCode::GroupKindMismatch | ErrorCode::TooManyGroups
        ) {
            return Self::conflict(code.name(), error.message);
        }
        // A shard refuses the reset of a group with this code.
        if code == ErrorCode::TooManyMembers {
            return Self::group_has_members();
        }
        if code == ErrorCode::UnknownGroup {
            return Self::no_such_group();
        }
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
                let mut response = conflict("OwnedByAnother", ErrorKind::DoNotRetry);
                response.body.owner = Some(owner);
                response
            }
            ChangeError::VersionConflict { actual, .. } => {
                let mut response = conflict("VersionConflict", ErrorKind::Retry);
                response.body.catalogue_version = Some(actual);
                response
            }
            ChangeError::Immutable { field } => {
                let mut response = conflict("Immutable", ErrorKind::DoNotRetry);
                response.body.field = Some(field.to_owned());
                // A client that does not know the field leaves it out, although its user only changes another one.
                if field == "spec.syncIntervalSeconds" {
                    response.body.message = format!(
                        "{field} cannot change; repeat its value, which needs a client of 0.8.0 or later, or create another stream"
                    );
                }
                response
            }
            ChangeError::Growth(refusal) => refusal.into(),
            ChangeError::Budget(refusal) => {
                let code = match refusal {
                    BudgetRefusal::UnknownTeam(_) => "UnknownTeam",
                    BudgetRefusal::OverBudget(_) => "OverBudget",
                    BudgetRefusal::NoRoom(_) => "NoRoom",
                };
                conflict(code, ErrorKind::DoNotRetry)
            }
            ChangeError::Group(refusal) => {
                let code = match refusal {
                    SettingsRefusal::Owned { .. } => "OwnedByAnother",
                    SettingsRefusal::Order { .. } => "Immutable",
                    SettingsRefusal::Differs { .. } => "Exists",
                    SettingsRefusal::WouldDrop { .. }
                    | SettingsRefusal::LeftOut { .. }
                    | SettingsRefusal::Unconfirmed { .. } => "Invalid",
                    SettingsRefusal::TooMany(..) => ErrorCode::TooManyGroups.name(),
                };
                conflict(code, ErrorKind::DoNotRetry)
            }
            ChangeError::TooFewBrokers => conflict("TooFewBrokers", ErrorKind::Retry),
            ChangeError::NotFinalized { .. } => {
                conflict(ErrorCode::UpgradeInProgress.name(), ErrorKind::DoNotRetry)
            }
            ChangeError::Full => conflict("Full", ErrorKind::DoNotRetry),
            ChangeError::Restore(RestoreRefusal::InProgress) => conflict("Restoring", ErrorKind::Retry),
            ChangeError::Restore(_) => conflict("RestoreRefused", ErrorKind::DoNotRetry),
            ChangeError::Invalid(error) => Self::invalid(error.field, error.message),
            ChangeError::Access(error) => Self::invalid(&error.field, error.message),
            ChangeError::NotFound => Self::no_such_stream(),
        }
    }
}

impl From<GrowthRefusal> for ApiError {
    fn from(refusal: GrowthRefusal) -> Self {
        let code = match refusal {
            GrowthRefusal::Fewer { .. } | GrowthRefusal::NeedsConsent => "Immutable",
            GrowthRefusal::TooManyReaders { .. }
            | GrowthRefusal::StuckKey { is_lasting: true, .. }
            | GrowthRefusal::NoMultiple { .. }
            | GrowthRefusal::IdsExceedMaxBytes(_)
            | GrowthRefusal::DeletionsExpire => "GrowthRefused",
            GrowthRefusal::InProgress { .. }
            | GrowthRefusal::NoLeader(_)
            | GrowthRefusal::ReadersReopen(_)
            | GrowthRefusal::Overtaken
            | GrowthRefusal::StuckKey {
                is_lasting: false, ..
            } => "Growing",
            GrowthRefusal::OlderClients(_) | GrowthRefusal::Unanswered(_) => "OlderClients",
        };
        let kind = if refusal.is_transient() {
            ErrorKind::Retry
        } else {
            ErrorKind::DoNotRetry
        };
        let mut response = Self::new(StatusCode::CONFLICT, code, kind, refusal.to_string());
        response.body.field = Some("spec.shards".to_owned());
        response
    }
}

impl From<SwapError> for ApiError {
    fn from(error: SwapError) -> Self {
        let message = error.to_string();
        match error {
            SwapError::Conflict { actual, .. } => {
                let mut response =
                    Self::new(StatusCode::CONFLICT, "VersionConflict", ErrorKind::Retry, message);
                response.body.catalogue_version = Some(actual);
                response
            }
            SwapError::Failed(_) => Self::unavailable("StoreFailed", message),
            SwapError::NoMajority => Self::unavailable("NoMajority", message),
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
