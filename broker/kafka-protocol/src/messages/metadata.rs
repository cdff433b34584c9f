//! Metadata.

use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, TopicId, Writer};

/// Says that the operations which a client may do are not listed.
const NO_OPERATIONS: i32 = i32::MIN;

/// Asks for the brokers, and for the partitions of topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataRequest {
    /// The topics that are given by name; `None` for all topics.
    pub topics: Option<Vec<String>>,
    /// The topics that are given by id.
    pub topic_ids: Vec<TopicId>,
    /// Whether the broker may create those that do not exist.
    pub allows_creation: bool,
}

impl Decode for MetadataRequest {
    /// The last flags are not read, because no operations are listed.
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let mut names = Vec::new();
        let mut topic_ids = Vec::new();
        let listed = body.nullable_structs("topics", |body| {
            let mut id = TopicId::NONE;
            if version >= 10 {
                id = TopicId(body.i128("topic_id")?);
            }
            let name = body.nullable_string("name")?;
            // An older response could not leave out the name of an unknown id.
            if version >= 12 && (id != TopicId::NONE || name.is_none()) {
                topic_ids.push(id);
            } else {
                names.push(name.ok_or(DecodeError::Null("name"))?);
            }
            Ok(())
        })?;
        // Version 0 has no null, and asks for all with an empty array.
        let asks_for_all = listed.is_none() || (version == 0 && names.is_empty());
        Ok(Self {
            topics: (!asks_for_all).then_some(names),
            topic_ids,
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
    /// `None` for an id that is not known.
    pub name: Option<String>,
    /// [`TopicId::NONE`] for a name that is not known.
    pub id: TopicId,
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
        if version >= 3 {
            out.no_throttle();
        }
        out.structs(&self.brokers, |out, broker| {
            out.i32(broker.node_id);
            out.string(&broker.host);
            out.i32(broker.port.into());
            if version >= 1 {
                out.nullable_string(broker.rack.as_deref());
            }
        });
        if version >= 2 {
            out.string(&self.cluster_id);
        }
        if version >= 1 {
            out.i32(self.controller_id);
        }
        out.structs(&self.topics, |out, topic| topic.encode(out, version));
        if (8..=10).contains(&version) {
            out.i32(NO_OPERATIONS);
        }
        if version >= 13 {
            out.error(ErrorCode::None);
        }
    }
}

impl TopicMetadata {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.error(*self.partitions.as_ref().err().unwrap_or(&ErrorCode::None));
        out.nullable_string(self.name.as_deref());
        if version >= 10 {
            out.i128(self.id.0);
        }
        if version >= 1 {
            // It is not internal.
            out.bool(false);
        }
        let partitions = self.partitions.as_deref().unwrap_or_default();
        out.structs((0..i32::MAX).zip(partitions), |out, (index, partition)| {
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
        });
        if version >= 8 {
            out.i32(NO_OPERATIONS);
        }
    }
}
