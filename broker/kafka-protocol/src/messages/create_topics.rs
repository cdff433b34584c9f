//! CreateTopics.

use super::describe_configs::Config;
use crate::{
    Decode, DecodeError, Encode, ErrorCode, Reader, Refusal, TopicId, Writer,
    topic_settings::{Changes, Operation},
};

/// A topic that a client wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions, or -1 for the default.
    pub partitions: i32,
    /// The number of replicas, or -1 for the default.
    pub replication_factor: i16,
    /// Whether the client chooses the brokers.
    pub has_assignments: bool,
    /// Its settings.
    pub configs: Changes,
}

/// Creates topics. The timeout is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopicsRequest {
    /// The topics.
    pub topics: Vec<NewTopic>,
    /// Whether the request is only checked.
    pub validate_only: bool,
}

impl Decode for CreateTopicsRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let assignment = |body: &mut Reader| {
            body.i32("partition_index")?;
            body.array("broker_ids", |body| body.i32("broker_id").map(drop))
        };
        let config = |body: &mut Reader| {
            let name = body.string("name")?;
            Ok((name, Operation::from_value(body.nullable_string("value")?)))
        };
        let topics = body.structs("topics", |body| {
            Ok(NewTopic {
                name: body.string("name")?,
                partitions: body.i32("num_partitions")?,
                replication_factor: body.i16("replication_factor")?,
                has_assignments: !body.structs("assignments", assignment)?.is_empty(),
                configs: body.structs("configs", config)?,
            })
        })?;
        body.i32("timeout_ms")?;
        Ok(Self {
            topics,
            validate_only: version >= 1 && body.bool("validate_only")?,
        })
    }
}

/// A topic as it was created, or as it would be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// [`TopicId::NONE`] if the request is only checked.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas.
    pub replication_factor: i16,
    /// Its settings.
    pub configs: Vec<Config>,
}

/// The outcome for each topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTopicsResponse(pub Vec<(String, Result<CreatedTopic, Refusal>)>);

impl Encode for CreateTopicsResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        if version >= 2 {
            out.no_throttle();
        }
        out.structs(&self.0, |out, (name, outcome)| {
            let refusal = outcome.as_ref().err();
            let created = outcome.as_ref().ok();
            out.string(name);
            if version >= 7 {
                out.i128(created.map_or(TopicId::NONE, |topic| topic.id).0);
            }
            out.error(refusal.map_or(ErrorCode::None, |refusal| refusal.code));
            if version >= 1 {
                out.nullable_string(refusal.map(|refusal| &*refusal.message));
            }
            if version >= 5 {
                out.i32(created.map_or(-1, |topic| topic.partitions));
                out.i16(created.map_or(-1, |topic| topic.replication_factor));
                let configs = created.map(|topic| topic.configs.as_slice());
                out.structs(configs.unwrap_or_default(), |out, config| {
                    let is_sensitive = false;
                    out.string(&config.name);
                    out.string(&config.value);
                    out.bool(config.is_read_only);
                    out.i8(config.source as i8);
                    out.bool(is_sensitive);
                });
            }
        });
    }
}
