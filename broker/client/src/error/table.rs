//! [`TableError`]: why a table could not be opened or has ended, or why its changes have ended.

use std::time::Duration;

use felix_wire::{ErrorCode, ErrorKind};
use thiserror::Error;

use super::{ConnectError, SubscribeError, TransactionWait};
use crate::record::Gap;

/// Why the records of a key in several shards have no known order, and the remedy.
pub(super) const UNORDERED: &str = "and their append times are equal or were dropped by compaction; publish the key again, which helps \
    until it is compacted. For good, copy the values to a new stream whose producers all use Java's partitioner, which is murmur2_random in librdkafka";

/// Why a [`Table`](crate::Table) could not be opened or has ended, or why its [`Changes`](crate::Changes) have ended.
#[derive(Clone, Error)]
#[non_exhaustive]
pub enum TableError {
    /// The table's subscription has failed.
    #[error(transparent)]
    Subscribe(SubscribeError),
    /// The stream is not compacted, so it cannot be relied on to have the latest value of each key.
    #[error("a table needs a compacted stream, but {reason}; use a stream that was created as compacted")]
    NotCompacted {
        /// What shows that it is not compacted.
        reason: &'static str,
    },
    /// The keys and values take more memory than [`max_bytes`](crate::TableBuilder::max_bytes) allows.
    #[error(
        "the table has outgrown its limit of {max_bytes} bytes with {keys} keys; raise max_bytes, or choose fewer keys with a prefix"
    )]
    TooLarge {
        /// The limit in bytes.
        max_bytes: u64,
        /// The number of keys that the table had then.
        keys: usize,
    },
    /// The unread changes have exceeded [`max_queued_bytes`](crate::TableBuilder::max_queued_bytes). The table itself goes on.
    #[error(
        "more than {max_queued_bytes} bytes of changes were not read, so they were dropped; call watch() to begin again with the present values, and read faster or raise max_queued_bytes"
    )]
    ChangesOverflowed {
        /// The limit in bytes.
        max_queued_bytes: u64,
    },
    /// Each attempt to read the stream for the first time has met a gap.
    #[error(
        "the table could not be built, because each attempt met a gap (the last one: {last}); try again, or raise the stream's deletionRetention so that deletions outlast the reading"
    )]
    RepeatedGaps {
        /// The gap of the last attempt.
        last: Gap,
    },
    /// The receipt that was given to [`wait_for`](crate::Table::wait_for) is of another stream. The table itself goes on.
    #[error(
        "the receipt is of shard {shard}, which the table's stream does not have; give a receipt of that stream"
    )]
    ForeignReceipt {
        /// The receipt's shard.
        shard: u32,
    },
    /// The receipt is of a record that was published to another stream.
    #[error(
        "the receipt is of another stream; give a receipt of the table's stream, or wait for the key among its changes"
    )]
    ReceiptOfOtherStream,
    /// The table or its client was closed, or the runtime on which it was opened has ended.
    #[error("the table or its client is closed")]
    Closed,
    /// The table was not complete within its [`open_timeout`](crate::TableBuilder::open_timeout).
    #[error("the table was not complete after {timeout:?}: {}", timeout_reason(.wait.as_ref()))]
    TimedOut {
        /// The timeout.
        timeout: Duration,
        /// The transaction that has held it up, if any.
        wait: Option<TransactionWait>,
    },
    /// [`entry`](crate::Table::entry) cannot give a version of the key. The table itself goes on.
    #[error(
        "the table has no version of this key, because its keys and prefixes leave the key out; use the client's get"
    )]
    NoVersion,
    /// Several shards have a key, and the table cannot tell which record is the latest.
    #[error("the latest record of the key {key:?} is unknown, because several shards have one, {UNORDERED}")]
    KeyWithoutOrder {
        /// The beginning of one such key.
        key: String,
    },
}

fn timeout_reason(wait: Option<&TransactionWait>) -> String {
    wait.map_or_else(
        || "check that its brokers run, or raise open_timeout".to_owned(),
        TransactionWait::to_string,
    )
}

impl TableError {
    pub(crate) const LACKS_OLDEST: Self = Self::NotCompacted {
        reason: "retention or a deletion has removed the oldest records of this one",
    };

    /// Whether to retry the opening. A table that has ended stays so.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Subscribe(error) => error.kind(),
            Self::RepeatedGaps { .. } | Self::TimedOut { .. } => ErrorKind::Retry,
            Self::NotCompacted { .. }
            | Self::TooLarge { .. }
            | Self::ChangesOverflowed { .. }
            | Self::ForeignReceipt { .. }
            | Self::ReceiptOfOtherStream
            | Self::NoVersion
            | Self::KeyWithoutOrder { .. }
            | Self::Closed => ErrorKind::DoNotRetry,
        }
    }
}

impl From<SubscribeError> for TableError {
    fn from(error: SubscribeError) -> Self {
        if matches!(error, SubscribeError::Connect(ConnectError::Closed)) {
            Self::Closed
        } else if matches!(
            error,
            SubscribeError::Refused {
                code: ErrorCode::NotCompacted,
                ..
            }
        ) {
            Self::LACKS_OLDEST
        } else {
            Self::Subscribe(error)
        }
    }
}
