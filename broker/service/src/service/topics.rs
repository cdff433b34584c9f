//! The settings that a stream has as a topic, for Kafka's clients, the admin API and restores.

use felix_admin::KAFKA_OWNER;
use felix_catalogue::{Compression, RetentionSpec, StreamEntry, StreamSpec, TopicExtras};
use felix_kafka_protocol::topic_settings::{Cleanup, Declared, MAX_AGE_SECONDS, TopicSettings};

use crate::{cluster::upgrade_gate::Feature, context::BrokerContext};

/// The settings beside its spec. They do not apply to a stream that another owner has adopted, because nobody could change them.
pub fn stored(entry: &StreamEntry) -> Option<&Declared> {
    (entry.owner.as_deref() == Some(KAFKA_OWNER)).then_some(&entry.topic_settings)
}

/// The settings that a stream has as a topic.
pub fn read(entry: &StreamEntry) -> TopicSettings {
    settings_of(
        &entry.requested_spec(),
        stored(entry).cloned().unwrap_or_default(),
    )
}

/// The stored settings, with the values that changes of the spec have given them.
pub fn updated(entry: &StreamEntry) -> Declared {
    if entry.topic_settings.is_empty() {
        return Declared::new();
    }
    let mut declared = settings_of(&entry.requested_spec(), entry.topic_settings.clone()).declared;
    declared.retain(|name, _| entry.topic_settings.contains_key(name));
    declared
}

/// Whether release 0.5.0 could store all these extras.
pub fn fit_release_0_5(spec: &StreamSpec, extras: &TopicExtras) -> bool {
    extras.replicas.is_none() && settings_of(spec, extras.settings.clone()).beyond_spec() == extras.settings
}

/// The extras that the catalogue may store now. Until the upgrade to 0.6.0 is finalized, those are the same as in release 0.5.0.
pub fn storable(context: &BrokerContext, name: &str, spec: &StreamSpec, extras: TopicExtras) -> TopicExtras {
    if context.upgrade_gate.is_finalized(Feature::DeclaredTopics) {
        return extras;
    }
    let asked = settings_of(spec, extras.settings);
    let settings = asked.beyond_spec();
    if extras.replicas.is_some() || settings_of(spec, settings.clone()) != asked {
        let message = format_args!(
            "the topic {name} is not stored as it was declared, and its consumers get the producers' codecs, because a broker is older than 0.6.0 or holds its formats; apply its settings again when that has ended"
        );
        context.warnings.warn("declared_topics", message);
    }
    TopicExtras {
        settings,
        replicas: None,
        ..extras
    }
}

/// The codec that a stream's field `compression` names.
pub const fn codec(compression: Compression) -> Option<felix_wire::Compression> {
    match compression {
        Compression::None => None,
        Compression::Zstd => Some(felix_wire::Compression::Zstd),
        Compression::Lz4 => Some(felix_wire::Compression::Lz4),
    }
}

fn settings_of(spec: &StreamSpec, stored: Declared) -> TopicSettings {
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
