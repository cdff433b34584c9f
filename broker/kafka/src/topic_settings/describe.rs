//! What DescribeConfigs says of a topic.
//!
//! MirrorMaker copies a setting whose source is the topic, resets one that has its default, and skips one that is read-only or the
//! broker's. So the sources decide what a copy in Kafka becomes.

use super::{
    StreamFacts, TopicSettings,
    cleanup::retention_ms,
    table::{COMPRESSION, DELETE, DELETION_MS, MESSAGE_BYTES, POLICY, RETENTION_BYTES, RETENTION_MS},
};
use crate::messages::describe_configs::{Config, Source};

impl TopicSettings {
    /// All settings of the topic, ordered by name.
    pub fn describe(&self, facts: &StreamFacts) -> Vec<Config> {
        let mut values = self.values();
        // The brokers' limit may have fallen below that of the topic.
        values.retain(|name, value| *name != MESSAGE_BYTES || facts.is_lowered_by(value));
        let writable = |name, value: String, source| Config {
            name,
            value,
            source,
            is_read_only: false,
        };
        let mut unset = vec![
            writable(POLICY, DELETE.to_owned(), Source::Default),
            writable(MESSAGE_BYTES, facts.max_message_bytes.to_string(), Source::Broker),
            writable(
                RETENTION_MS,
                retention_ms(self.cleanup.effective_age()),
                Source::Default,
            ),
            match facts.default_retention_bytes {
                Some(bytes) => writable(RETENTION_BYTES, bytes.to_string(), Source::Broker),
                None => writable(RETENTION_BYTES, "-1".to_owned(), Source::Default),
            },
        ];
        if self.cleanup.is_compacted {
            // Kafka does not allow -1 for "unlimited" in this setting.
            unset.push(writable(DELETION_MS, i64::MAX.to_string(), Source::Default));
        }
        unset.retain(|config| !values.contains_key(config.name));
        let of_stream = |name, value: &str| Config {
            source: Source::Topic,
            ..Config::fixed(name, value)
        };
        let compression = if facts.has_compression {
            "producer"
        } else {
            "uncompressed"
        };
        let mut configs = vec![
            writable(COMPRESSION, compression.to_owned(), Source::Broker),
            of_stream("felix.class", facts.class),
            of_stream("felix.partitioner", facts.partitioner),
            Config::fixed("message.timestamp.type", "CreateTime"),
            Config::fixed("min.insync.replicas", facts.replicas_per_ack),
            Config::fixed("unclean.leader.election.enable", false),
        ];
        configs.extend(unset);
        let set = values.into_iter();
        configs.extend(set.map(|(name, value)| writable(name, value, Source::Topic)));
        configs.sort_by_key(|config| config.name);
        configs
    }
}
