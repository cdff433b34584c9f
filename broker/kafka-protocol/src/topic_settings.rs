//! Translates between the settings of a topic and what its stream keeps. Creating, changing and describing a topic all use the one
//! table of Kafka's settings in `table.rs`.

mod cleanup;
mod describe;
mod stored;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use felix_wire::Compression;

pub use cleanup::{Cleanup, MAX_AGE_SECONDS, MIN_AGE_SECONDS, MIN_RETENTION_BYTES};
pub use describe::broker_defaults;
pub use stored::{message_bytes, only_codec};
use table::{COMPRESSION, DELETE, MESSAGE_BYTES, POLICY, RETENTION_BYTES, RETENTION_MS, Setting, list_items};

use crate::{ErrorCode, Refusal};

const MAX_QUOTED_CHARS: usize = 100;
/// The limit of a topic's settings in the catalogue. All of Kafka's together take about half of it.
pub const MAX_DECLARED_BYTES: usize = 4096;

/// The settings that a topic has as its own, each with its value as a client has given it.
pub type Declared = BTreeMap<String, String>;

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
    /// The time within which it syncs, if its acks do not wait for that.
    pub sync_interval_seconds: Option<u64>,
    /// `felix` or `kafka`.
    pub partitioner: &'static str,
    /// Whether it stores batches as their producers have compressed them.
    pub has_compression: bool,
    /// The number of brokers that have a record when it is acknowledged.
    pub replicas_per_ack: i64,
    /// The largest batch that is sure to be taken.
    pub max_message_bytes: i64,
    /// The largest batch without its compression.
    pub max_batch_bytes: usize,
    /// The cluster's default for the size of a shard, while it applies to the stream.
    pub default_retention_bytes: Option<u64>,
    /// The size at which a shard refuses records.
    pub max_bytes: Option<u64>,
}

/// The settings of a topic, and what its stream keeps for them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicSettings {
    /// What the stream's spec says.
    pub cleanup: Cleanup,
    /// The settings that lead to it, and all others that were given.
    pub declared: Declared,
}

impl TopicSettings {
    /// The settings of a new topic.
    pub fn new(changes: &Changes, facts: &StreamFacts) -> Result<Self, Refusal> {
        let declared = apply_all(Declared::new(), changes, facts)?;
        let cleanup = Cleanup::from_values(&cleanup::values(&declared), true)?;
        Ok(Self { cleanup, declared })
    }

    /// The settings of an existing topic after these changes.
    pub fn changed(&self, changes: &Changes, facts: &StreamFacts) -> Result<Self, Refusal> {
        self.with_declared(apply_all(self.declared.clone(), changes, facts)?)
    }

    /// Like [`Self::changed`], but all other settings get their defaults.
    pub fn replaced(&self, changes: &Changes, facts: &StreamFacts) -> Result<Self, Refusal> {
        self.with_declared(apply_all(Declared::new(), changes, facts)?)
    }

    fn with_declared(&self, declared: Declared) -> Result<Self, Refusal> {
        let values = cleanup::values(&declared);
        // A spec can say what no settings can, such as an unlimited history. An unrelated change must keep that.
        let cleanup = if values == cleanup::values(&self.declared) {
            self.cleanup
        } else {
            Cleanup::from_values(&values, self.cleanup.is_compacted)?
        };
        Ok(Self { cleanup, declared })
    }

    /// Whether the topic has a `compression.type` of its own.
    pub fn declares_compression(&self) -> bool {
        self.declared.contains_key(COMPRESSION)
    }

    /// Whether these `changes`, which lead to the settings `after`, ask for nothing but what the stream does already. This is for
    /// streams that cannot store any settings.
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
            let mut stored = settings.beyond_spec();
            if exceeds_message_bytes(changes, facts) {
                stored.remove(MESSAGE_BYTES);
            }
            let configs = Self::read(settings.cleanup, None, stored).describe(facts);
            Vec::from_iter(configs.into_iter().map(|config| (config.name, config.value)))
        };
        values(self, facts) == values(after, &facts_after)
    }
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

fn apply_all(mut declared: Declared, changes: &Changes, facts: &StreamFacts) -> Result<Declared, Refusal> {
    for (name, operation) in changes {
        apply(&mut declared, name, operation, facts)?;
    }
    // JSON adds two quotes and a separator.
    let quoted_bytes = |text: &str| text.escape_default().count() + 3;
    let bytes: usize = declared
        .iter()
        .map(|(name, value)| quoted_bytes(name) + quoted_bytes(value))
        .sum();
    if bytes > MAX_DECLARED_BYTES {
        return Err(invalid(format!(
            "the topic's settings take {bytes} bytes, and the limit is {MAX_DECLARED_BYTES}; leave out those without an effect in Felix, such as replica throttles"
        )));
    }
    Ok(declared)
}

fn apply(
    declared: &mut Declared,
    name: &str,
    operation: &Operation,
    facts: &StreamFacts,
) -> Result<(), Refusal> {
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
    let name = name.trim().to_ascii_lowercase();
    let value = match operation {
        Operation::Delete => {
            declared.remove(&name);
            return Ok(());
        }
        Operation::Invalid => {
            let message = format!(
                "{} needs SET, APPEND or SUBTRACT with a value, or DELETE",
                setting.name
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        Operation::Set(value) => value.clone(),
        Operation::Append(items) | Operation::Subtract(items) if setting.is_list() => {
            setting.parse(items)?;
            let before = declared
                .get(&name)
                .map(String::as_str)
                .or(setting.default)
                .unwrap_or_default();
            if before.len() + items.len() > 2 * MAX_DECLARED_BYTES {
                return Err(invalid(format!(
                    "the list for {} is too long; leave it out",
                    setting.name
                )));
            }
            change_list(before, items, matches!(operation, Operation::Append(_)))
        }
        Operation::Append(_) | Operation::Subtract(_) => {
            return Err(invalid(format!("{} is not a list; use SET", setting.name)));
        }
    };
    setting.check_promise(&setting.parse(&value)?, facts)?;
    declared.insert(name, value);
    Ok(())
}

/// Adds `items` to a list, or removes them. The result is sorted.
fn change_list(list: &str, items: &str, is_added: bool) -> String {
    let list = list_items(list);
    let items = list_items(items);
    let changed = if is_added { &list | &items } else { &list - &items };
    Vec::from_iter(changed).join(",")
}

/// A client's text for a message, which also goes to the broker's log.
fn printable(text: &str) -> String {
    text.escape_debug().take(MAX_QUOTED_CHARS).collect()
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidConfig, message)
}
