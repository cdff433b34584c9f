//! DescribeLogDirs: the size of each partition on one broker.

use super::by_topic::{self, ByTopic};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// The partitions; `None` asks for all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeLogDirsRequest(pub Option<ByTopic<()>>);

impl Decode for DescribeLogDirsRequest {
    fn decode(body: &mut Reader, _: i16) -> Result<Self, DecodeError> {
        by_topic::decode_numbers(body).map(Self)
    }
}

/// The broker's one directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeLogDirsResponse {
    /// What consoles show as its path.
    pub directory: &'static str,
    /// The bytes of each partition.
    pub topics: ByTopic<i64>,
}

impl Encode for DescribeLogDirsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        if version >= 3 {
            out.error(ErrorCode::None);
        }
        out.structs([self], |out, only| {
            out.error(ErrorCode::None);
            out.string(only.directory);
            by_topic::encode(out, &only.topics, |out, bytes| {
                let offset_lag = 0;
                let is_future = false;
                out.i64(*bytes);
                out.i64(offset_lag);
                out.bool(is_future);
            });
            if version >= 4 {
                // The volume's total and usable bytes are not told.
                out.i64(-1);
                out.i64(-1);
            }
        });
    }
}
