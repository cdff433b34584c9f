//! Converts between a stream's entry in the catalogue and the settings of its topic.

use std::collections::BTreeMap;

use felix_admin::KAFKA_OWNER;
use felix_catalogue::{
    Compaction, Compression, Partitioner, RetentionSpec, StreamClass, StreamEntry, StreamSpec, TopicExtras,
};
use felix_kafka::{
    BatchLimits,
    topic_settings::{self, Changes, Cleanup, StreamFacts, TopicSettings},
};
use felix_wire::StreamName;

use crate::{kafka::client::Client, shards::streams::Stream};

const _: () = assert!(
    topic_settings::MIN_AGE_SECONDS == felix_catalogue::MIN_AGE_SECONDS
        && topic_settings::MAX_AGE_SECONDS == felix_catalogue::MAX_AGE_SECONDS
        && topic_settings::MIN_RETENTION_BYTES == felix_catalogue::MIN_RETENTION_BYTES
);

/// The facts of a stream with this spec, to which the cluster's default size may apply.
pub(in crate::kafka) fn facts(
    client: &Client,
    spec: &StreamSpec,
    default_retention_bytes: Option<u64>,
) -> StreamFacts {
    let (class, replicas_per_ack) = match spec.class {
        StreamClass::Memory => ("memory", 1),
        StreamClass::Durable => ("durable", 1),
        StreamClass::Quorum => ("quorum", 2),
    };
    let max_message_bytes = client.context.max_message_bytes(spec);
    StreamFacts {
        class,
        partitioner: match spec.partitioner {
            Partitioner::Felix => "felix",
            Partitioner::Kafka => "kafka",
        },
        has_compression: spec.compression != Compression::None,
        replicas_per_ack,
        max_message_bytes: max_message_bytes.try_into().unwrap_or(i64::MAX),
        default_retention_bytes,
    }
}

/// Says in the log what the response to a request that succeeds has no place for.
pub(super) fn warn_of_message_bytes(
    client: &Client,
    name: &StreamName,
    changes: &Changes,
    facts: &StreamFacts,
) {
    if topic_settings::exceeds_message_bytes(changes, facts) {
        let message = format_args!(
            "the topic {name} asks for a higher max.message.bytes than the {} that the brokers take; if it has such records, raise max_record_bytes (spec.config.maxRecordBytes in Kubernetes)",
            facts.max_message_bytes
        );
        client.context.warn("message_bytes", message);
    }
}

/// The settings beside its spec. They do not apply to a stream that another owner has adopted, because nobody could change them.
fn remembered(entry: &StreamEntry) -> Option<&BTreeMap<String, String>> {
    (entry.owner.as_deref() == Some(KAFKA_OWNER)).then_some(&entry.topic_settings)
}

/// What a stream takes of Kafka's producers now.
pub(in crate::kafka) fn batch_limits(client: &Client, stream: &Stream) -> BatchLimits {
    let catalogue = client.broker.catalogue.current();
    let settings = catalogue
        .streams()
        .get(stream.name().as_str())
        .and_then(remembered);
    BatchLimits {
        topic_message_bytes: settings.and_then(topic_settings::message_bytes),
        ..client.context.batch_limits(&stream.spec())
    }
}

/// The settings that a stream has as a topic.
pub(in crate::kafka) fn read(entry: &StreamEntry) -> TopicSettings {
    let spec = entry.requested_spec();
    // A memory stream keeps what fits into its ring, however old it is.
    let retention = if spec.class.has_logs() {
        spec.retention.unwrap_or_default()
    } else {
        RetentionSpec {
            age_seconds: Some(topic_settings::MAX_AGE_SECONDS),
            bytes: Some(spec.ring_bytes),
        }
    };
    TopicSettings {
        cleanup: Cleanup {
            is_compacted: spec.compaction.is_some(),
            age_seconds: retention.age_seconds,
            bytes: retention.bytes,
            deletion_seconds: spec
                .compaction
                .and_then(|compaction| compaction.deletion_retention),
        },
        remembered: remembered(entry).cloned().unwrap_or_default(),
    }
}

/// The field `compression` of a topic after these changes, if it was `before` and the upgrade allows it.
pub(super) fn compression(spec: &StreamSpec, before: Compression, changes: &Changes) -> Compression {
    if spec.compaction.is_some() {
        return Compression::None;
    }
    asked_compression(before, changes)
}

/// The field `compression` that these changes ask for, if it was `before`.
pub(super) fn asked_compression(before: Compression, changes: &Changes) -> Compression {
    let before = match before {
        Compression::None => None,
        Compression::Zstd => Some(felix_wire::Compression::Zstd),
        Compression::Lz4 => Some(felix_wire::Compression::Lz4),
    };
    match topic_settings::compression_after(changes, before) {
        None => Compression::None,
        Some(felix_wire::Compression::Zstd) => Compression::Zstd,
        Some(felix_wire::Compression::Lz4) => Compression::Lz4,
    }
}

/// What the catalogue stores for the `settings` to which these `changes` have led. The other fields come from `spec`.
pub(super) fn write(
    spec: StreamSpec,
    settings: TopicSettings,
    changes: &Changes,
) -> (StreamSpec, TopicExtras) {
    let cleanup = settings.cleanup;
    let retention = RetentionSpec {
        age_seconds: cleanup.age_seconds,
        bytes: cleanup.bytes,
    };
    let spec = StreamSpec {
        retention: (retention != RetentionSpec::default()).then_some(retention),
        compaction: cleanup.is_compacted.then_some(Compaction {
            deletion_retention: cleanup.deletion_seconds,
        }),
        ..spec
    };
    let extras = TopicExtras {
        settings: settings.remembered,
        lifts_default_retention: topic_settings::states_retention(changes),
    };
    (spec, extras)
}
