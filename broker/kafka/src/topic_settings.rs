//! Translates between the settings of a topic and what its stream keeps. Creating, changing and describing a topic all use the one
//! table of Kafka's settings in `table.rs`.

mod cleanup;
mod describe;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use felix_wire::Compression;

pub use cleanup::{Cleanup, MAX_AGE_SECONDS, MIN_AGE_SECONDS, MIN_RETENTION_BYTES};
use table::{
    COMPACT, COMPRESSION, DELETE, DELETION_MS, MAX_LAG_MS, MESSAGE_BYTES, MIN_LAG_MS, POLICY,
    RETENTION_BYTES, RETENTION_MS, Setting, Treatment,
};

use crate::{ErrorCode, Refusal};

const MAX_QUOTED_CHARS: usize = 100;

/// The settings that a topic has, each in its one spelling.
type Values = BTreeMap<&'static str, String>;

/// What a request does to one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Gives it this value.
    Set(String),
    /// Gives it its default.
    Delete,
    /// Adds these items to a list.
    Append(String),
    /// Removes these items from a list.
    Subtract(String),
    /// An unknown operation, or one that lacks its value.
    Invalid,
}

impl Operation {
    /// The operation for a value in CreateTopics or AlterConfigs, where null stands for the default.
    pub fn from_value(value: Option<String>) -> Self {
        value.map_or(Self::Delete, Self::Set)
    }
}

/// The names of settings, each with what is done to it.
pub type Changes = Vec<(String, Operation)>;

/// What a stream is apart from its [`TopicSettings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamFacts {
    /// `memory`, `durable` or `quorum`.
    pub class: &'static str,
    /// `felix` or `kafka`.
    pub partitioner: &'static str,
    /// Whether it stores batches as their producers have compressed them.
    pub has_compression: bool,
    /// The number of brokers that have a record when it is acknowledged.
    pub replicas_per_ack: i64,
    /// The largest batch that is sure to be taken.
    pub max_message_bytes: i64,
    /// The cluster's default for the size of a shard, while it applies to the stream.
    pub default_retention_bytes: Option<u64>,
}

impl StreamFacts {
    /// Whether this value of `max.message.bytes` has an effect. A topic can only lower the brokers' limit.
    fn is_lowered_by(&self, message_bytes: &str) -> bool {
        message_bytes
            .parse::<i64>()
            .is_ok_and(|bytes| bytes < self.max_message_bytes)
    }
}

/// The settings of a topic, as they are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicSettings {
    /// What the stream's spec says.
    pub cleanup: Cleanup,
    /// The settings for which the spec has no field. Most are only described again; see [`protects_records`] and
    /// [`message_bytes`].
    pub remembered: BTreeMap<String, String>,
}

impl TopicSettings {
    /// The settings of a new topic.
    pub fn new(changes: &Changes, facts: &StreamFacts) -> Result<Self, Refusal> {
        Self::default().apply_all(changes, facts, true)
    }

    /// The settings of an existing topic after these changes.
    pub fn changed(&self, changes: &Changes, facts: &StreamFacts) -> Result<Self, Refusal> {
        self.apply_all(changes, facts, self.cleanup.is_compacted)
    }

    /// Like [`Self::changed`], but all other settings get their defaults.
    pub fn replaced(&self, changes: &Changes, facts: &StreamFacts) -> Result<Self, Refusal> {
        Self::default().apply_all(changes, facts, self.cleanup.is_compacted)
    }

    /// Whether the topic would be described with the same values if these `changes` gave it the settings `after`.
    pub fn is_repeated_by(&self, after: &Self, changes: &Changes, facts: &StreamFacts) -> bool {
        let sets_bytes = changes.iter().any(|(name, operation)| {
            matches!(operation, Operation::Set(_))
                && Setting::find(name).is_some_and(|setting| setting.name == RETENTION_BYTES)
        });
        let facts_after = StreamFacts {
            default_retention_bytes: facts.default_retention_bytes.filter(|_| !sets_bytes),
            ..*facts
        };
        let values = |settings: &Self, facts: &StreamFacts| {
            let configs = settings.describe(facts).into_iter();
            Vec::from_iter(configs.map(|config| (config.name, config.value)))
        };
        values(self, facts) == values(after, &facts_after)
    }

    fn apply_all(&self, changes: &Changes, facts: &StreamFacts, may_compact: bool) -> Result<Self, Refusal> {
        let before = self.values();
        let mut values = before.clone();
        for (name, operation) in changes {
            apply(&mut values, name, operation, facts)?;
        }
        if values == before {
            return Ok(self.clone());
        }
        let cleanup = Cleanup::from_values(&values, may_compact)?;
        let has_no_policy = values.get(POLICY).is_some_and(String::is_empty);
        let is_only_compacted = values.get(POLICY).is_some_and(|policy| policy == COMPACT);
        values.retain(|name, value| match *name {
            POLICY => value != COMPACT && value != DELETE,
            DELETION_MS => !cleanup.is_compacted,
            // A limit that another setting overrules applies again when that setting changes.
            RETENTION_MS => has_no_policy || (is_only_compacted && value == "-1"),
            RETENTION_BYTES => cleanup.bytes.is_none() && !value.starts_with('-'),
            _ => true,
        });
        let remembered = values.into_iter().map(|(name, value)| (name.to_owned(), value));
        Ok(Self {
            cleanup,
            remembered: remembered.collect(),
        })
    }

    /// The settings that are not at their default. The spec can also be changed through the admin API, and then overrules what is
    /// remembered.
    fn values(&self) -> Values {
        let known = |(name, value): (&String, &String)| Some((Setting::find(name)?.name, value.clone()));
        let mut remembered: Values = self.remembered.iter().filter_map(known).collect();
        let values = self.cleanup.to_values(remembered.clone());
        let history = |cleanup: Cleanup| (cleanup.is_compacted, cleanup.age_seconds, cleanup.bytes);
        if Cleanup::from_values(&values, self.cleanup.is_compacted).map(history) == Ok(history(self.cleanup))
        {
            return values;
        }
        let overruled = [POLICY, MIN_LAG_MS, MAX_LAG_MS, RETENTION_MS, RETENTION_BYTES];
        remembered.retain(|name, _| !overruled.contains(name));
        self.cleanup.to_values(remembered)
    }
}

/// Whether these remembered settings limit what a later change may remove. A topic that cannot store them has to be refused, because
/// that change would then cut records which Kafka keeps.
pub fn protects_records(remembered: &BTreeMap<String, String>) -> bool {
    remembered.iter().any(|(name, value)| match name.as_str() {
        POLICY => true,
        MIN_LAG_MS => value != "0",
        _ => false,
    })
}

/// Whether the changes say which records the topic needs. The cluster's default size must not cut such a topic: the changelogs of
/// Kafka Streams give only a policy and an age.
pub fn states_retention(changes: &Changes) -> bool {
    changes.iter().any(|(name, operation)| {
        match (Setting::find(name).map(|setting| setting.name), operation) {
            (Some(RETENTION_MS | RETENTION_BYTES), Operation::Set(_)) => true,
            (Some(POLICY), Operation::Set(value) | Operation::Append(value)) => {
                !value.trim().eq_ignore_ascii_case(DELETE)
            }
            (Some(POLICY), Operation::Subtract(items)) => items.to_ascii_lowercase().contains(DELETE),
            _ => false,
        }
    })
}

/// The field `compression` of a stream after these changes. With either codec the stream keeps all of Kafka's, so the codec matters only
/// to Felix's publishers. DELETE changes nothing, because MirrorMaker sends it at each sync, and would undo `felix streams update`.
pub fn compression_after(changes: &Changes, before: Option<Compression>) -> Option<Compression> {
    changes.iter().fold(before, |before, (name, operation)| {
        let setting = Setting::find(name).filter(|setting| setting.name == COMPRESSION);
        let (Some(setting), Operation::Set(value)) = (setting, operation) else {
            return before;
        };
        match setting.parse(value).as_deref() {
            Ok("uncompressed") => None,
            Ok("lz4") => Some(Compression::Lz4),
            Ok("zstd") => Some(Compression::Zstd),
            Ok(_) => before.or(Some(Compression::Zstd)),
            Err(_) => before,
        }
    })
}

/// Whether the changes set a `max.message.bytes` above what the stream takes.
pub fn exceeds_message_bytes(changes: &Changes, facts: &StreamFacts) -> bool {
    changes.iter().any(|(name, operation)| {
        let Operation::Set(value) = operation else {
            return false;
        };
        Setting::find(name).is_some_and(|setting| setting.name == MESSAGE_BYTES)
            && value
                .trim()
                .parse::<i64>()
                .is_ok_and(|asked| asked > facts.max_message_bytes)
    })
}

/// The `max.message.bytes` among these remembered settings.
pub fn message_bytes(remembered: &BTreeMap<String, String>) -> Option<usize> {
    remembered.get(MESSAGE_BYTES)?.parse().ok()
}

fn apply(values: &mut Values, name: &str, operation: &Operation, facts: &StreamFacts) -> Result<(), Refusal> {
    let Some(setting) = Setting::find(name) else {
        // MirrorMaker deletes every setting that has its default at the source, also those of a later Kafka.
        if *operation == Operation::Delete {
            return Ok(());
        }
        return Err(invalid(format!(
            "Unknown topic config name: {}; correct it, or leave it out",
            printable(name)
        )));
    };
    let value = match operation {
        Operation::Delete => {
            values.remove(setting.name);
            return Ok(());
        }
        Operation::Invalid => {
            let message = format!(
                "{} needs SET, APPEND or SUBTRACT with a value, or DELETE",
                setting.name
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        Operation::Set(value) => setting.parse(value)?,
        Operation::Append(items) | Operation::Subtract(items) if setting.name == POLICY => {
            let items = setting.parse(items)?;
            let before = values.get(POLICY).map_or(DELETE, String::as_str);
            let is_added = matches!(operation, Operation::Append(_));
            let stays = |item: &&str| {
                if items.contains(*item) {
                    is_added
                } else {
                    before.contains(*item)
                }
            };
            Vec::from_iter([COMPACT, DELETE].into_iter().filter(stays)).join(",")
        }
        Operation::Append(_) | Operation::Subtract(_) if setting.may_be_a_list() => return Ok(()),
        Operation::Append(_) | Operation::Subtract(_) => {
            return Err(invalid(format!("{} is not a list; use SET", setting.name)));
        }
    };
    setting.check_promise(&value, facts)?;
    if setting.name == MESSAGE_BYTES && !facts.is_lowered_by(&value) {
        values.remove(MESSAGE_BYTES);
    } else if matches!(setting.treatment, Treatment::Honoured | Treatment::Remembered) {
        values.insert(setting.name, value);
    }
    Ok(())
}

/// A client's text for a message, which also goes to the broker's log.
fn printable(text: &str) -> String {
    text.escape_debug().take(MAX_QUOTED_CHARS).collect()
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidConfig, message)
}
