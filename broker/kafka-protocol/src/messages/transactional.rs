//! What the messages about transactions share.

use crate::{DecodeError, ErrorCode, Reader, transactions::ProducerIdAndEpoch};

pub(super) fn decode_producer(body: &mut Reader) -> Result<ProducerIdAndEpoch, DecodeError> {
    Ok(ProducerIdAndEpoch {
        producer_id: body.i64("producer_id")?,
        epoch: body.i16("producer_epoch")?,
    })
}

/// A consumer's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    /// It also gets the records of open and aborted transactions.
    ReadUncommitted,
    /// It gets no aborted record, and waits behind an open transaction.
    ReadCommitted,
}

impl IsolationLevel {
    pub(super) fn decode(body: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match body.i8("isolation_level")? {
            0 => Self::ReadUncommitted,
            _ => Self::ReadCommitted,
        })
    }
}

/// The code of an outcome. Versions from before Kafka 2.7 do not know `ProducerFenced`.
pub(super) fn error_of<T>(outcome: &Result<T, ErrorCode>, knows_fenced: bool) -> ErrorCode {
    match outcome {
        Ok(_) => ErrorCode::None,
        Err(ErrorCode::ProducerFenced) if !knows_fenced => ErrorCode::InvalidProducerEpoch,
        Err(error) => *error,
    }
}
