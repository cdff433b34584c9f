//! An error code with its message, and the code that Kafka's clients get for each error of Felix.

use std::borrow::Cow;

use felix_wire::{ErrorCode as FelixCode, ErrorKind};

use crate::ErrorCode;

/// Why a request, or its part for one partition, is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", code.name())]
pub struct Refusal {
    /// What the client acts on.
    pub code: ErrorCode,
    /// For people. Few responses have a field for it.
    pub message: Cow<'static, str>,
}

impl Refusal {
    /// A refusal with this code and message.
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        let message = message.into();
        Self { code, message }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.name())
    }
}

impl From<FelixCode> for ErrorCode {
    /// Kafka's clients retry exactly the errors that Felix's retry.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the kind of an error says what to do about the others"
    )]
    fn from(code: FelixCode) -> Self {
        match code {
            FelixCode::SequenceGap | FelixCode::SequenceOverlap => Self::OutOfOrderSequenceNumber,
            FelixCode::DuplicateForgotten => Self::DuplicateSequenceNumber,
            FelixCode::Fenced => Self::InvalidProducerEpoch,
            FelixCode::UnknownProducer => Self::UnknownProducerId,
            FelixCode::NotLeader
            | FelixCode::OutcomeUnknown
            | FelixCode::ShuttingDown
            | FelixCode::StreamEnded => Self::NotLeaderOrFollower,
            FelixCode::UnknownStream | FelixCode::UnknownShard => Self::UnknownTopicOrPartition,
            FelixCode::Forbidden | FelixCode::Unauthenticated => Self::TopicAuthorizationFailed,
            FelixCode::StartBeyondEnd => Self::OffsetOutOfRange,
            FelixCode::BatchTooLarge | FelixCode::RecordTooLarge => Self::MessageTooLarge,
            FelixCode::InvalidBatch => Self::InvalidRecord,
            FelixCode::StorageFull | FelixCode::LogFailed => Self::KafkaStorageError,
            other => match other.kind() {
                ErrorKind::Retry | ErrorKind::Unknown => Self::RequestTimedOut,
                ErrorKind::DoNotRetry => Self::UnknownServerError,
            },
        }
    }
}
