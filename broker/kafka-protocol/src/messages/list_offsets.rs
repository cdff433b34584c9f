//! ListOffsets.

use super::{Topic, transactional::IsolationLevel};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The timestamp that asks for the offset after the last record.
pub const LATEST: i64 = -1;
/// The timestamp that asks for the first offset.
pub const EARLIEST: i64 = -2;
/// The timestamp that asks for the first record with the highest timestamp.
pub const MAX_TIMESTAMP: i64 = -3;

/// Asks for one offset of each of some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListOffsetsRequest {
    /// Whether the offsets end before the oldest open transaction.
    pub isolation: IsolationLevel,
    /// The partitions.
    pub topics: Vec<Topic<OffsetQuery>>,
}

/// Asks for one offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetQuery {
    /// The partition.
    pub index: i32,
    /// Milliseconds since 1970, [`LATEST`], [`EARLIEST`] or [`MAX_TIMESTAMP`].
    pub timestamp: i64,
}

impl Decode for ListOffsetsRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        body.i32("replica_id")?;
        let isolation = if version >= 2 {
            IsolationLevel::decode(body)?
        } else {
            IsolationLevel::ReadUncommitted
        };
        let topics = Topic::decode_all(body, |body| {
            let index = body.i32("partition_index")?;
            if version >= 4 {
                body.i32("current_leader_epoch")?;
            }
            let timestamp = body.i64("timestamp")?;
            Ok(OffsetQuery { index, timestamp })
        })?;
        Ok(Self { isolation, topics })
    }
}

/// The offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListOffsetsResponse {
    /// In the order of the request.
    pub topics: Vec<Topic<ListedOffset>>,
}

/// The offset of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// The partition.
    pub index: i32,
    /// Why there is no offset.
    pub error: ErrorCode,
    /// The timestamp of the record that a search by time has found, or -1.
    pub timestamp: i64,
    /// -1 if no record is that new.
    pub offset: i64,
}

impl Encode for ListOffsetsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 2 {
            out.no_throttle();
        }
        Topic::encode_all(&self.topics, out, |out, partition| {
            out.i32(partition.index);
            out.error(partition.error);
            out.i64(partition.timestamp);
            out.i64(partition.offset);
            if version >= 4 {
                out.i32(crate::NO_LEADER_EPOCH);
            }
        });
    }
}
