//! [`GroupError`]: the errors that only members of consumer groups have.

use std::time::Duration;

use felix_wire::{ErrorKind, MAX_SUBSCRIPTION_NAME_BYTES};
use thiserror::Error;

use super::PublishError;

/// Why a member of a consumer group could not be opened or closed. The broker's refusals are
/// [`SubscribeError::Refused`](super::SubscribeError::Refused).
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The group's name is invalid.
    #[error(
        "{name:?} cannot be used: a group's name has 1 to {MAX_SUBSCRIPTION_NAME_BYTES} ASCII letters, digits, '.', '_' and '-', and \
         begins and ends with a letter or a digit"
    )]
    Name {
        /// The given name.
        name: String,
    },
    /// A time or a limit is zero.
    #[error("{setting} must not be 0; give it a positive value")]
    Zero {
        /// The name of the setting.
        setting: &'static str,
    },
    /// The session timeout is too short for heartbeats, or longer than the brokers allow.
    #[error(
        "session_timeout must be between 100 ms and 30 minutes; a few seconds suffice, because heartbeats go on during long jobs"
    )]
    SessionTimeout,
    /// An ordinary group has the name that responders use.
    #[error("the group name `responders` is reserved for the responders of a stream; choose another name")]
    ReservedName,
    /// Two settings exclude each other.
    #[error("{one} cannot be combined with {other}; leave out one of them")]
    Conflict {
        /// One setting.
        one: &'static str,
        /// The other.
        other: &'static str,
    },
    /// A member of a shared group has `keys_at_once`.
    #[error("keys_at_once applies only to an ordered group; set ordered too, or leave out keys_at_once")]
    KeysWithoutOrder,
    /// The dead-letter stream is the group's own stream.
    #[error(
        "the group would get its own dead letters from {stream:?} again; choose another dead-letter stream"
    )]
    DeadLetterLoop {
        /// The stream.
        stream: String,
    },
    /// The dead-letter stream does not exist, or the client may not publish to it.
    #[error("the dead-letter stream {stream:?} cannot be used: {error}")]
    DeadLetterStream {
        /// The given name.
        stream: String,
        /// The broker's refusal.
        error: Box<PublishError>,
    },
    /// The member names a dead-letter stream, and its broker is of a release that stores no settings of groups.
    #[error("dead_letters needs brokers of 0.8.0 or later; upgrade them before this program")]
    Unsupported,
    /// The member has closed before a broker confirmed all its acks.
    #[error("the brokers did not confirm all acks within {waited:?}: their records may be delivered again")]
    AcksNotStored {
        /// The delivery timeout.
        waited: Duration,
    },
}

impl GroupError {
    /// Whether to retry, or whether the outcome is unknown.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::DeadLetterStream { error, .. } => error.kind(),
            Self::AcksNotStored { .. } => ErrorKind::Unknown,
            Self::Name { .. }
            | Self::Zero { .. }
            | Self::SessionTimeout
            | Self::ReservedName
            | Self::Conflict { .. }
            | Self::KeysWithoutOrder
            | Self::DeadLetterLoop { .. }
            | Self::Unsupported => ErrorKind::DoNotRetry,
        }
    }
}
