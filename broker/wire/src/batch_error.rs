//! Why a batch is refused, and what its publisher is told.

use crate::error::ErrorCode;
use crate::header::BATCH_VERSION;
use crate::limits::MAX_ID_BYTES;
use crate::publish::Refusal;
use crate::record::{DELIVER_AT_HEADER, RecordError};
use crate::record_id::ID_HEADER;

/// Why bytes are not a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes do not begin as a batch does.
    #[error("not a batch: the first four bytes are not its mark")]
    Magic,
    /// The format's version is not supported.
    #[error("batch version {0} is not spoken here, only {BATCH_VERSION}")]
    Version(u8),
    /// The attributes hold bits that must be understood and are not, or that are not allowed together or in this place.
    #[error("batch attributes {0:#06x} hold bits that are not understood, or not allowed here")]
    Attributes(u16),
    /// The codec is unknown, or not allowed in this place.
    #[error("codec {0} is not known, or not allowed here")]
    Codec(u8),
    /// The length is not what the header says, or beyond the limits.
    #[error("the batch's length does not agree with its header, or is beyond the limit")]
    Length,
    /// The counts contradict each other or the limits.
    #[error("the batch's counts contradict each other or the limits")]
    Count,
    /// The payload checksum does not match: the bytes were damaged.
    #[error("the batch's payload checksum does not match")]
    PayloadChecksum,
    /// The header checksum does not match, or the batch has no stamp.
    #[error("the batch's header checksum does not match")]
    HeaderChecksum,
    /// The batch announces an id and has none.
    #[error(
        "a batch with an id must be one record whose first header is {ID_HEADER}, of 1 to {MAX_ID_BYTES} bytes"
    )]
    Id,
    /// The compressed payload is malformed, has trailing bytes, or unpacks to another length than the header says.
    #[error("the batch's compressed records are damaged, or do not have the length that its header states")]
    Payload,
    /// A compressed batch has a scheduled record.
    #[error("a batch with a {DELIVER_AT_HEADER} header must not be compressed")]
    Scheduled,
    /// The plain form of the batch is larger than the receiver takes.
    #[error("the batch unpacks to more than {limit} bytes; send smaller batches")]
    TooLarge {
        /// The limit in bytes, header included.
        limit: usize,
    },
    /// A record is malformed.
    #[error("record {index} of the batch: {error}")]
    Record {
        /// Which record, from 0.
        index: u32,
        /// What is wrong with it.
        error: RecordError,
    },
}

impl BatchError {
    /// The error code for the publisher.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Codec(_) => ErrorCode::UnsupportedCodec,
            Self::TooLarge { .. } => ErrorCode::BatchTooLarge,
            Self::Record {
                error: RecordError::TooLarge { .. },
                ..
            } => ErrorCode::RecordTooLarge,
            Self::Magic
            | Self::Version(_)
            | Self::Attributes(_)
            | Self::Length
            | Self::Count
            | Self::PayloadChecksum
            | Self::HeaderChecksum
            | Self::Id
            | Self::Payload
            | Self::Scheduled
            | Self::Record { .. } => ErrorCode::InvalidBatch,
        }
    }

    /// The number that goes with [`Self::code`]: the limit that was exceeded, or 0.
    pub const fn detail(&self) -> u64 {
        if let Self::TooLarge { limit }
        | Self::Record {
            error: RecordError::TooLarge { limit },
            ..
        } = self
        {
            *limit as u64
        } else {
            0
        }
    }
}

impl From<BatchError> for Refusal {
    fn from(error: BatchError) -> Self {
        Self {
            code: error.code(),
            detail: error.detail(),
        }
    }
}
