//! Fetch. The broker declines fetch sessions, so each request names all its partitions.

use bytes::Bytes;

use super::transactional::IsolationLevel;
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, TopicId, Writer};

/// From this version on, topics are given by their ids.
const FIRST_VERSION_WITH_IDS: i16 = 13;

/// A topic of a request or a response. It has either a name or an id, depending on the version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchTopic<P> {
    /// Empty in a version with ids.
    pub name: String,
    /// `None` in a version with names.
    pub id: Option<TopicId>,
    /// The entries of its partitions.
    pub partitions: Vec<P>,
}

/// Asks for the records of some partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchRequest {
    /// How long the broker may wait for `min_bytes`.
    pub max_wait_ms: i32,
    /// With this many bytes of records, the broker responds at once.
    pub min_bytes: i32,
    /// The limit for all partitions. The first batch may exceed it.
    pub max_bytes: i32,
    /// Which records of transactions the consumer gets.
    pub isolation: IsolationLevel,
    /// Not 0 if the request continues a session, which the client has from another process.
    pub session_id: i32,
    /// Whether the version allows batches with zstd in the response. Older consumers may not know that codec.
    pub takes_zstd: bool,
    /// The partitions.
    pub topics: Vec<FetchTopic<FetchPartition>>,
}

/// Where to read one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPartition {
    /// The partition.
    pub index: i32,
    /// The first offset.
    pub offset: i64,
    /// The limit for this partition. The response's first batch may exceed it.
    pub max_bytes: i32,
}

impl Decode for FetchPartition {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let index = body.i32("partition")?;
        if version >= 9 {
            body.i32("current_leader_epoch")?;
        }
        let offset = body.i64("fetch_offset")?;
        if version >= 12 {
            body.i32("last_fetched_epoch")?;
        }
        if version >= 5 {
            body.i64("log_start_offset")?;
        }
        let max_bytes = body.i32("partition_max_bytes")?;
        Ok(Self {
            index,
            offset,
            max_bytes,
        })
    }
}

impl Decode for FetchRequest {
    /// The fields after the topics concern sessions and racks, and are not read.
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        body.i32("replica_id")?;
        let max_wait_ms = body.i32("max_wait_ms")?;
        let min_bytes = body.i32("min_bytes")?;
        let max_bytes = body.i32("max_bytes")?;
        let isolation = IsolationLevel::decode(body)?;
        let mut session_id = 0;
        if version >= 7 {
            session_id = body.i32("session_id")?;
            // With this epoch or -1, a request is complete and closes its session.
            if body.i32("session_epoch")? <= 0 {
                session_id = 0;
            }
        }
        let topics = body.structs("topics", |body| {
            let (name, id) = if version >= FIRST_VERSION_WITH_IDS {
                (String::new(), Some(TopicId(body.i128("topic_id")?)))
            } else {
                (body.string("topic")?, None)
            };
            let partitions = body.structs("partitions", |body| FetchPartition::decode(body, version))?;
            Ok(FetchTopic { name, id, partitions })
        })?;
        Ok(Self {
            max_wait_ms,
            min_bytes,
            max_bytes,
            isolation,
            session_id,
            takes_zstd: version >= 10,
            topics,
        })
    }
}

/// The records of each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchResponse {
    /// An error of the whole request.
    pub error: ErrorCode,
    /// In the order of the request.
    pub topics: Vec<FetchTopic<Fetched>>,
}

/// The records of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The partition.
    pub index: i32,
    /// With an error there are no records.
    pub error: ErrorCode,
    /// The offset after the partition's last record, or -1.
    pub high_watermark: i64,
    /// The offset after the last record that no open transaction precedes, or -1.
    pub last_stable_offset: i64,
    /// The partition's first offset, or -1.
    pub log_start_offset: i64,
    /// What [`append_batch`](crate::append_batch) and [`StoredPayload`](crate::StoredPayload) have written.
    pub records: Bytes,
}

impl Encode for FetchResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        if version >= 7 {
            out.error(self.error);
            // No session.
            out.i32(0);
        }
        out.structs(&self.topics, |out, topic| {
            if version >= FIRST_VERSION_WITH_IDS {
                out.i128(topic.id.unwrap_or(TopicId::NONE).0);
            } else {
                out.string(&topic.name);
            }
            out.structs(&topic.partitions, |out, partition| partition.encode(out, version));
        });
    }
}

impl Encode for Fetched {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.i32(self.index);
        out.error(self.error);
        out.i64(self.high_watermark);
        out.i64(self.last_stable_offset);
        if version >= 5 {
            out.i64(self.log_start_offset);
        }
        // The broker leaves aborted records out, so it lists no aborted transactions.
        out.empty_array();
        if version >= 11 {
            // No preferred replica.
            out.i32(-1);
        }
        out.bytes(&self.records);
    }
}
