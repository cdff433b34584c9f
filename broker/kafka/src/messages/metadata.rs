//! Metadata.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer};

/// From this version on, the headers and bodies of requests and responses are flexible.
pub(crate) const FIRST_FLEXIBLE_VERSION: i16 = 9;
/// Says that the operations which a client may do are not listed.
const NO_OPERATIONS: i32 = i32::MIN;
/// Tells clients to name the topic in their requests.
const NO_TOPIC_ID: i128 = 0;

/// Asks for the brokers, and for the partitions of topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataRequest {
    /// `None` for all topics.
    pub topics: Option<Vec<String>>,
    /// Whether the broker may create those that do not exist.
    pub allows_creation: bool,
}

impl Decode for MetadataRequest {
    /// The last flags are not read, because no operations are listed.
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if version >= FIRST_FLEXIBLE_VERSION {
            body.begin_flexible();
        }
        // They end the request's header.
        body.skip_tagged_fields()?;
        let topics = body.nullable_array("topics", |body| {
            if version >= 10 {
                // Only from version 12 on can a client ask by id.
                body.i128("topic_id")?;
            }
            let name = body.string("name")?;
            body.skip_tagged_fields()?;
            Ok(name)
        })?;
        Ok(Self {
            // Version 0 has no null, and asks for all with an empty array.
            topics: topics.filter(|topics| version > 0 || !topics.is_empty()),
            allows_creation: version < 4 || body.bool("allow_auto_topic_creation")?,
        })
    }
}

/// The brokers and the topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataResponse {
    /// The brokers that a client can reach.
    pub brokers: Vec<Broker>,
    /// The cluster's id.
    pub cluster_id: String,
    /// The broker to which clients send administrative requests.
    pub controller_id: i32,
    /// The topics.
    pub topics: Vec<TopicMetadata>,
}

/// Where a broker listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Its id.
    pub node_id: i32,
    /// A name, or an IP address without brackets.
    pub host: String,
    /// Its TCP port.
    pub port: u16,
    /// Its zone.
    pub rack: Option<String>,
}

/// One topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMetadata {
    /// Its name.
    pub name: String,
    /// Its partitions, from 0 on.
    pub partitions: Result<Vec<PartitionMetadata>, ErrorCode>,
}

/// The node ids of one partition's brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// `None` while it has no leader that a client can reach.
    pub leader: Option<i32>,
    /// Those that are up.
    pub online: Vec<i32>,
    /// Those that are down.
    pub offline: Vec<i32>,
}

impl Encode for MetadataResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= FIRST_FLEXIBLE_VERSION {
            out.begin_flexible();
        }
        // They end the response's header.
        out.no_tagged_fields();
        if version >= 3 {
            out.no_throttle();
        }
        out.array(&self.brokers, |out, broker| {
            out.i32(broker.node_id);
            out.string(&broker.host);
            out.i32(broker.port.into());
            if version >= 1 {
                out.nullable_string(broker.rack.as_deref());
            }
            out.no_tagged_fields();
        });
        if version >= 2 {
            out.string(&self.cluster_id);
        }
        if version >= 1 {
            out.i32(self.controller_id);
        }
        out.array(&self.topics, |out, topic| topic.encode(out, version));
        if version >= 8 {
            out.i32(NO_OPERATIONS);
        }
        out.no_tagged_fields();
    }
}

impl TopicMetadata {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.error(*self.partitions.as_ref().err().unwrap_or(&ErrorCode::None));
        out.string(&self.name);
        if version >= 10 {
            out.i128(NO_TOPIC_ID);
        }
        if version >= 1 {
            // It is not internal.
            out.bool(false);
        }
        let partitions = self.partitions.as_deref().unwrap_or_default();
        out.array((0..i32::MAX).zip(partitions), |out, (index, partition)| {
            out.error(
                partition
                    .leader
                    .map_or(ErrorCode::LeaderNotAvailable, |_| ErrorCode::None),
            );
            out.i32(index);
            out.i32(partition.leader.unwrap_or(-1));
            if version >= 7 {
                out.i32(crate::NO_LEADER_EPOCH);
            }
            out.array([&partition.online[..], &partition.offline].concat(), Writer::i32);
            out.array(partition.online.iter().copied(), Writer::i32);
            if version >= 5 {
                out.array(partition.offline.iter().copied(), Writer::i32);
            }
            out.no_tagged_fields();
        });
        if version >= 8 {
            out.i32(NO_OPERATIONS);
        }
        out.no_tagged_fields();
    }
}
