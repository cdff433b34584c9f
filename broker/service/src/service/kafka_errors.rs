//! Converts between the service's errors and Kafka's. Rust allows these conversions only in the crate of [`RequestError`].

use felix_kafka_protocol::{ErrorCode, Refusal};

use crate::base::request_error::RequestError;

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        Self::new(error.refusal.code.into(), error.message)
    }
}

/// Converts an error for the admin API, whose client tries again unless the group is missing or has members.
impl From<ErrorCode> for RequestError {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "all other errors of a coordinator may pass"
    )]
    fn from(error: ErrorCode) -> Self {
        let code = match error {
            ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId => felix_wire::ErrorCode::UnknownGroup,
            ErrorCode::UnknownMemberId | ErrorCode::GroupSubscribedToTopic => {
                felix_wire::ErrorCode::TooManyMembers
            }
            _ => felix_wire::ErrorCode::NotLeader,
        };
        Self::new(
            code,
            format!("the coordinator of Kafka's groups answers {}", error.name()),
        )
    }
}
