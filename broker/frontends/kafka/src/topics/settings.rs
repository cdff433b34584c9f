//! Converts between a stream's entry in the catalogue and the settings of its topic.

use felix_admin::KAFKA_OWNER;
use felix_broker_service::streams::Stream;
use felix_catalogue::{
    Compaction, Compression, Partitioner, RetentionSpec, StreamClass, StreamEntry, StreamSpec, TopicExtras,
};
use felix_kafka_protocol::{
    BatchLimits, topic_settings,
    topic_settings::{Changes, Cleanup, Declared, MAX_AGE_SECONDS, StreamFacts, TopicSettings},
};
use felix_wire::StreamName;

use crate::client::Client;

const _: () = assert!(
    topic_settings::MIN_AGE_SECONDS == felix_catalogue::MIN_AGE_SECONDS
        && MAX_AGE_SECONDS == felix_catalogue::MAX_AGE_SECONDS
        && topic_settings::MIN_RETENTION_BYTES == felix_catalogue::MIN_RETENTION_BYTES
);

/// The settings beside its spec. They do not apply to a stream that another owner has adopted, because nobody could change them.
fn stored(entry: &StreamEntry) -> Option<&Declared> {
    (entry.owner.as_deref() == Some(KAFKA_OWNER)).then_some(&entry.topic_settings)
}

/// The settings that a stream has as a topic.
pub(crate) fn read(entry: &StreamEntry) -> TopicSettings {
    from_spec(
        &entry.requested_spec(),
        stored(entry).cloned().unwrap_or_default(),
    )
}

/// The settings that a stream has stored as a topic, with the values that changes of its spec have given them.
pub fn topic_settings_of(entry: &StreamEntry) -> Declared {
    if entry.topic_settings.is_empty() {
        return Declared::new();
    }
    let mut declared = from_spec(&entry.requested_spec(), entry.topic_settings.clone()).declared;
    declared.retain(|name, _| entry.topic_settings.contains_key(name));
    declared
}

/// The codec that a stream's field `compression` names.
const fn codec(compression: Compression) -> Option<felix_wire::Compression> {
    match compression {
        Compression::None => None,
        Compression::Zstd => Some(felix_wire::Compression::Zstd),
        Compression::Lz4 => Some(felix_wire::Compression::Lz4),
    }
}

fn from_spec(spec: &StreamSpec, stored: Declared) -> TopicSettings {
    // A memory stream keeps what fits into its ring, however old it is.
    let retention = if spec.class.has_logs() {
        spec.retention.unwrap_or_default()
    } else {
        RetentionSpec {
            age_seconds: Some(MAX_AGE_SECONDS),
            bytes: Some(spec.ring_bytes),
        }
    };
    let cleanup = Cleanup {
        is_compacted: spec.compaction.is_some(),
        age_seconds: retention.age_seconds,
        bytes: retention.bytes,
        deletion_seconds: spec.deletion_expiry(),
    };
    let mut settings = TopicSettings::read(cleanup, codec(spec.compression), stored);
    settings.follow_max_bytes(spec.max_bytes);
    settings
}

/// The facts of a stream with this spec, to which the cluster's default size may apply.
pub(crate) fn facts(client: &Client, spec: &StreamSpec, default_retention_bytes: Option<u64>) -> StreamFacts {
    let (class, replicas_per_ack) = match spec.class {
        StreamClass::Memory => ("memory", 1),
        StreamClass::Durable => ("durable", 1),
        StreamClass::Quorum => ("quorum", 2),
    };
    let max_message_bytes = client.context.max_message_bytes(spec);
    StreamFacts {
        class,
        sync_interval_seconds: spec.sync_interval_seconds,
        partitioner: match spec.partitioner {
            Partitioner::Felix => "felix",
            Partitioner::Kafka => "kafka",
        },
        has_compression: spec.compression != Compression::None,
        replicas_per_ack,
        max_message_bytes: max_message_bytes.try_into().unwrap_or(i64::MAX),
        max_batch_bytes: client.context.batch_limits(spec).batch_bytes,
        default_retention_bytes,
        max_bytes: spec.max_bytes,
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

/// What a stream takes of Kafka's producers now.
pub(crate) fn batch_limits(client: &Client, stream: &Stream) -> BatchLimits {
    let catalogue = client.broker.catalogue().current();
    let settings = catalogue.streams().get(stream.name().as_str()).and_then(stored);
    BatchLimits {
        topic_message_bytes: settings.and_then(topic_settings::message_bytes),
        ..client.context.batch_limits(&stream.spec())
    }
}

/// See [`topic_settings::only_codec`].
pub(crate) fn only_codec(client: &Client, stream: &Stream) -> Option<u8> {
    let catalogue = client.broker.catalogue().current();
    let entry = catalogue.streams().get(stream.name().as_str())?;
    topic_settings::only_codec(stored(entry)?, codec(entry.spec.compression))
}

/// The field `compression` of a topic after these changes, if it was `before`.
pub(super) fn compression(spec: &StreamSpec, before: Compression, changes: &Changes) -> Compression {
    if spec.compaction.is_some() {
        return Compression::None;
    }
    asked_compression(before, changes)
}

/// The field `compression` that these changes ask for, if it was `before`.
pub(super) fn asked_compression(before: Compression, changes: &Changes) -> Compression {
    match topic_settings::compression_after(changes, codec(before)) {
        None => Compression::None,
        Some(felix_wire::Compression::Zstd) => Compression::Zstd,
        Some(felix_wire::Compression::Lz4) => Compression::Lz4,
    }
}

/// What the catalogue stores for the `settings` to which these `changes` have led. The other fields come from `spec`.
pub(super) fn write(
    spec: StreamSpec,
    settings: TopicSettings,
    replicas: Option<u8>,
    changes: &Changes,
) -> (StreamSpec, TopicExtras) {
    let cleanup = settings.cleanup;
    let retention = RetentionSpec {
        age_seconds: cleanup.age_seconds,
        bytes: cleanup.bytes,
    };
    // `retention.bytes` takes the place of a `maxBytes` that the topic does not declare.
    let kept_max_bytes = spec
        .max_bytes
        .filter(|_| cleanup.is_compacted || cleanup.bytes.is_none());
    let spec = StreamSpec {
        retention: (retention != RetentionSpec::default()).then_some(retention),
        compaction: cleanup.is_compacted.then_some(Compaction {
            deletion_retention: cleanup.deletion_seconds,
        }),
        max_bytes: settings.max_bytes().or(kept_max_bytes),
        ..spec
    };
    let extras = TopicExtras {
        settings: settings.declared,
        replicas,
        lifts_default_retention: topic_settings::states_retention(changes),
    };
    (spec, extras)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use felix_catalogue::FileStore;

    use super::*;

    /// The sample stores only the settings that say more than its spec.
    #[test]
    fn a_stored_topic_gets_its_other_settings_from_its_spec() {
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/released/catalogue-topics");
        let catalogue = FileStore::read(&sample).unwrap().unwrap();
        assert_eq!(
            serde_json::json!(read(&catalogue.streams()["counter-windows"]).declared),
            serde_json::json!({"cleanup.policy": "compact,delete", "retention.ms": "172800000", "segment.bytes": "52428800"})
        );
    }
}
