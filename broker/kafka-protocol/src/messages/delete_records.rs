//! DeleteRecords.

use super::{
    Topic,
    by_topic::{self, ByTopic},
};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The offset that stands for the high watermark.
pub const HIGH_WATERMARK: i64 = -1;

/// Asks to delete the first records of some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteRecordsRequest {
    /// For each partition, the offset before which all records are deleted, or [`HIGH_WATERMARK`].
    pub topics: ByTopic<i64>,
    /// How long the client waits for the response.
    pub timeout_ms: i32,
}

impl Decode for DeleteRecordsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        let topics = Topic::decode_all(body, |body| {
            Ok((body.i32("partition_index")?, body.i64("offset")?))
        })?;
        let timeout_ms = body.i32("timeout_ms")?;
        Ok(Self { topics, timeout_ms })
    }
}

/// For each partition its low watermark, below which it has no record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteRecordsResponse(pub ByTopic<Result<i64, ErrorCode>>);

impl Encode for DeleteRecordsResponse {
    fn encode(&self, out: &mut Writer, _: i16) {
        out.no_throttle();
        by_topic::encode(out, &self.0, |out, low_watermark| {
            out.i64(low_watermark.unwrap_or(-1));
            out.error(low_watermark.err().unwrap_or(ErrorCode::None));
        });
    }
}
