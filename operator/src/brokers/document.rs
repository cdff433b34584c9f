//! Streams as the broker's admin API writes them.

use std::collections::BTreeMap;

use felix_crds::{AccessRule, FelixStreamSpec, OverloadPolicy, RetentionSpec, StreamClass};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What the broker answers about one stream.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StreamAnswer {
    /// The version of the catalogue.
    pub(crate) catalogue_version: u64,
    /// The stream.
    pub(crate) stream: HeldStream,
}

/// What the broker answers about all of them.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct StreamsAnswer {
    streams: Vec<Value>,
}

#[derive(Deserialize)]
struct NamedStream {
    name: String,
    #[serde(flatten)]
    stream: HeldStream,
}

impl StreamsAnswer {
    /// By name. One that cannot be read is left out: its own answer says what is wrong with it.
    pub(crate) fn by_name(self) -> BTreeMap<String, HeldStream> {
        let named = self
            .streams
            .into_iter()
            .filter_map(|stream| serde_json::from_value(stream).ok());
        named.map(|NamedStream { name, stream }| (name, stream)).collect()
    }
}

/// A stream as the broker holds it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HeldStream {
    /// The identity of this life of the stream.
    pub(crate) incarnation: String,
    /// Who may change it; nobody once it was released.
    pub(crate) owner: Option<String>,
    /// What it is.
    pub(crate) spec: StreamSettings,
    /// What is wrong with its logs. Nothing is for a memory stream.
    #[serde(default)]
    pub(crate) storage: StreamStorage,
    /// The shards that nobody serves at present.
    #[serde(default)]
    pub(crate) waiting_shards: Vec<u32>,
    /// Rises whenever some of its shards lose records with a volume.
    pub(crate) losses: Option<u64>,
}

/// What is wrong with the logs of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct StreamStorage {
    /// Whether records are refused for lack of space.
    pub(crate) full: bool,
    /// The shards where a write or a sync has failed.
    pub(crate) failed_shards: Vec<u32>,
    /// The shards whose logs could not be opened.
    pub(crate) unreadable_shards: Vec<u32>,
    /// The shards where damage was found.
    pub(crate) damaged_shards: Vec<u32>,
}

/// What a stream is asked to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StreamSettings {
    /// What an ack means.
    pub(crate) class: String,
    /// Number of shards.
    pub(crate) shards: i64,
    /// Bytes that each shard keeps.
    pub(crate) ring_bytes: i64,
    /// pace or shed. Brokers that do not know it yet pace; they are not asked for what they do anyway.
    #[serde(default, skip_serializing_if = "OverloadSetting::is_pace")]
    pub(crate) overload: OverloadSetting,
    /// The default for subscriptions that do not keep up.
    pub(crate) slow_subscriber: SlowSubscriberSettings,
    /// What a durable stream keeps. It is left out unless it sets a limit, because older brokers refuse the field.
    #[serde(default, skip_serializing_if = "RetentionSettings::is_empty")]
    pub(crate) retention: RetentionSettings,
    /// Who may use it. An open broker refuses the field, so a stream that has it is on a broker that checks rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) access: Option<Vec<AccessRule>>,
}

/// What a durable stream keeps. The broker has the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RetentionSettings {
    #[serde(skip_serializing_if = "Option::is_none")]
    age_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
}

impl RetentionSettings {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<&RetentionSpec> for RetentionSettings {
    fn from(spec: &RetentionSpec) -> Self {
        Self {
            age_seconds: spec.max_age().map(|age| age.as_secs()),
            bytes: spec.bytes.map(i64::unsigned_abs),
        }
    }
}

/// What happens to publishers when memory is used up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OverloadSetting(String);

impl OverloadSetting {
    fn is_pace(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for OverloadSetting {
    fn default() -> Self {
        Self(OverloadPolicy::Pace.as_str().to_owned())
    }
}

/// What happens to a subscription that does not keep up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SlowSubscriberSettings {
    /// drop_new, drop_old or block.
    pub(crate) policy: String,
    /// Bytes that it may lag behind.
    pub(crate) window_bytes: i64,
    /// Whether a subscription may ask for block.
    pub(crate) allow_block: bool,
}

impl From<&FelixStreamSpec> for StreamSettings {
    fn from(spec: &FelixStreamSpec) -> Self {
        let class = match spec.class {
            StreamClass::Memory => "memory",
            StreamClass::Durable => "durable",
            StreamClass::Quorum => "quorum",
        };
        Self {
            class: class.to_owned(),
            shards: i64::from(spec.shards),
            ring_bytes: spec.ring_bytes,
            overload: OverloadSetting(spec.overload.as_str().to_owned()),
            slow_subscriber: SlowSubscriberSettings {
                policy: spec.slow_subscriber.policy.as_str().to_owned(),
                window_bytes: spec.slow_subscriber.window_bytes,
                allow_block: spec.slow_subscriber.allow_block,
            },
            retention: spec.retention.as_ref().map(Into::into).unwrap_or_default(),
            access: None,
        }
    }
}

/// The body of a PUT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PutStream {
    /// Who asks.
    pub(crate) owner: String,
    /// The version of the catalogue that the decision rests on; absent for a stream that was not there.
    pub(crate) catalogue_version: Option<u64>,
    /// What the stream should be.
    pub(crate) spec: StreamSettings,
}
