//! [`Error`]: why a redrive was refused, or has ended early.

use felix_client::{PublishError, SubscribeError, TableError};

/// Why a redrive was refused, or has ended early. Running it again loses nothing.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The arguments contradict each other, or the stream's shards.
    #[error("{0}")]
    Arguments(String),
    /// A stream or the group does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A stream, the group or the broker does not allow this redrive.
    #[error("{0}")]
    Unsuitable(String),
    /// The group has taken no record for the whole timeout.
    #[error(
        "the group {0} is still at work on some of the records, or too many wait for it; let its members run, and repeat the redrive"
    )]
    Busy(String),
    /// A request to the admin API has failed.
    #[error(transparent)]
    Admin(#[from] felix_admin::Error),
    /// The dead letters could not be read or committed.
    #[error(transparent)]
    Letters(#[from] SubscribeError),
    /// Jobs could not be published again.
    #[error(transparent)]
    Republish(PublishError),
    /// The progress could not be read from the stream of this name.
    #[error("the progress of earlier redrives cannot be read from the stream {0}: {1}")]
    ReadProgress(String, TableError),
    /// The progress could not be written to the stream of this name.
    #[error(
        "the progress cannot be stored in the stream {0}, so the next redrive may repeat what this one has done: {1}"
    )]
    StoreProgress(String, PublishError),
}
