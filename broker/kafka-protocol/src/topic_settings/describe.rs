//! What DescribeConfigs says of a topic, and of the defaults of topics.
//!
//! Terraform compares the settings whose source is the topic with its declaration, and other tools all that are not a default.
//! MirrorMaker copies a topic's own settings, resets a default, and skips what is read-only or the broker's.

use super::{
    StreamFacts, TopicSettings,
    cleanup::retention_ms,
    table::{COMPRESSION, MAX_BYTES, MESSAGE_BYTES, RETENTION_BYTES, RETENTION_MS, SETTINGS, Setting},
};
use crate::messages::describe_configs::{Config, Source};

impl TopicSettings {
    /// All settings of the topic, ordered by name.
    pub fn describe(&self, facts: &StreamFacts) -> Vec<Config> {
        let defaults = SETTINGS
            .iter()
            .filter_map(|setting| self.default_of(setting, facts));
        let mut configs = Vec::from_iter(defaults);
        for (name, value) in &self.declared {
            let own = Config {
                name: name.clone().into(),
                value: value.clone(),
                source: Source::Topic,
                is_read_only: false,
            };
            match configs.iter_mut().find(|config| config.name == own.name) {
                Some(config) if config.is_read_only => config.source = Source::Topic,
                Some(config) => *config = own,
                None => configs.push(own),
            }
        }
        configs.sort_by(|one, other| one.name.cmp(&other.name));
        configs
    }

    /// What applies while the topic does not declare a setting. `None` for one that Apache Kafka does not list either.
    fn default_of(&self, setting: &Setting, facts: &StreamFacts) -> Option<Config> {
        let is_synced = facts.class != "memory";
        let value = match setting.name {
            RETENTION_MS => retention_ms(self.cleanup.effective_age()),
            RETENTION_BYTES => facts.default_retention_bytes.map_or(-1, i128::from).to_string(),
            MESSAGE_BYTES => facts.max_message_bytes.to_string(),
            COMPRESSION if !facts.has_compression => "uncompressed".to_owned(),
            "flush.messages" if is_synced && facts.sync_interval_seconds.is_none() => "1".to_owned(),
            "flush.ms" if is_synced => (facts.sync_interval_seconds.unwrap_or(0) * 1000).to_string(),
            "max.decompressed.message.bytes" => facts.max_batch_bytes.to_string(),
            "min.insync.replicas" => facts.replicas_per_ack.to_string(),
            MAX_BYTES => self.max_bytes().or(facts.max_bytes)?.to_string(),
            "felix.class" => facts.class.to_owned(),
            "felix.partitioner" => facts.partitioner.to_owned(),
            _ => setting.default?.to_owned(),
        };
        let is_configured =
            [RETENTION_BYTES, MESSAGE_BYTES].contains(&setting.name) && setting.default != Some(&value);
        Some(Config {
            name: setting.name.into(),
            value,
            source: if is_configured {
                Source::Broker
            } else {
                Source::Default
            },
            // Kafka would refuse a copy of these.
            is_read_only: setting.name.starts_with("felix."),
        })
    }
}

/// The defaults of a new topic with these facts, as settings of a broker.
pub fn broker_defaults(facts: &StreamFacts) -> Vec<Config> {
    let topic = TopicSettings::default();
    let defaults = SETTINGS.iter().filter_map(|setting| {
        Some(Config::fixed(
            setting.broker_name?,
            topic.default_of(setting, facts)?.value,
        ))
    });
    let age_seconds = topic.cleanup.effective_age();
    let mut configs = Vec::from_iter(defaults);
    configs.extend([
        Config::fixed("log.cleaner.enable", true),
        Config::fixed("log.retention.hours", age_seconds / 3600),
        Config::fixed("log.retention.minutes", age_seconds / 60),
    ]);
    configs
}
