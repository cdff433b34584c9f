//! Produce.

use bytes::Bytes;

use super::Topic;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, Writer};

/// The first version whose records have the format that the broker reads.
pub const FIRST_SERVED_VERSION: i16 = 3;

/// One batch for each of some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceRequest {
    /// 0 for no response; 1 and -1 mean the same.
    pub acks: i16,
    /// How long the broker may wait.
    pub timeout_ms: i32,
    /// The batches.
    pub topics: Vec<Topic<ProducePartition>>,
}

/// The batch for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducePartition {
    /// The partition.
    pub index: i32,
    /// What [`RecordBatch::check`](crate::RecordBatch::check) reads.
    pub records: Bytes,
}

impl Decode for ProduceRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version >= 3 {
            // A shard knows a transaction by the producer of its batches.
            body.nullable_string("transactional_id")?;
        }
        Ok(Self {
            acks: body.i16("acks")?,
            timeout_ms: body.i32("timeout_ms")?,
            topics: Topic::decode_all(body, |body| {
                Ok(ProducePartition {
                    index: body.i32("index")?,
                    records: body.nullable_bytes("records")?.unwrap_or_default(),
                })
            })?,
        })
    }
}

/// The outcome of each batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProduceResponse {
    /// In the order of the request.
    pub topics: Vec<Topic<Produced>>,
}

/// The outcome of one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Produced {
    /// The partition.
    pub index: i32,
    /// The offset of the first record.
    pub base_offset: Result<i64, Refusal>,
    /// The partition's first offset, or -1. Clients need it to recover from `UnknownProducerId`.
    pub log_start_offset: i64,
}

impl Encode for ProduceResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        Topic::encode_all(&self.topics, out, |out, partition| {
            let refusal = partition.base_offset.as_ref().err();
            out.i32(partition.index);
            out.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
            out.i64(*partition.base_offset.as_ref().unwrap_or(&-1));
            if version >= 2 {
                // No append time: records keep the producer's timestamps.
                out.i64(-1);
            }
            if version >= 5 {
                out.i64(partition.log_start_offset);
            }
            if version >= 8 {
                out.empty_array();
                out.nullable_string(refusal.map(|refusal| &*refusal.message));
            }
        });
        if version >= 1 {
            out.no_throttle();
        }
    }
}
