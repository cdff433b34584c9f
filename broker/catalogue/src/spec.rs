//! The configuration of a stream, and its validation: class, shards, ring, retention, compaction and the defaults for slow subscribers.

use std::time::Duration;

use felix_access::Rule;
use felix_fields::{MAX_AGE_SECONDS, MAX_SYNC_INTERVAL_SECONDS, STREAM_FIELDS, history_warning};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::json;

/// Maximum number of shards of a stream.
pub const MAX_SHARDS: u16 = 256;
/// Smallest ring of one shard, in bytes: less could not hold a few batches of ordinary records.
pub const MIN_RING_BYTES: u64 = 64 * 1024;
/// Largest ring of one shard, in bytes.
pub const MAX_RING_BYTES: u64 = 64 * 1024 * 1024 * 1024;
/// Smallest window of a subscription, in bytes.
pub const MIN_WINDOW_BYTES: u64 = 4 * 1024;

/// Maximum number of ids that a shard remembers. That many take 4 MiB in each state file, and in a Raft snapshot.
pub const MAX_DEDUPLICATION_WINDOW: u32 = 1 << 17;

const DAY_SECONDS: u64 = 24 * 60 * 60;
const DEFAULT_AGE_SECONDS: u64 = 7 * DAY_SECONDS;
/// A compacted stream keeps its keys anyway, so its history only serves readers that lag a little.
const DEFAULT_COMPACTED_AGE_SECONDS: u64 = 60 * 60;
/// Shortest retention in seconds. A shorter one is more likely a mistaken unit than intended.
pub const MIN_AGE_SECONDS: u64 = 60;
/// Smallest limit on the bytes of a shard, for the same reason.
pub const MIN_RETENTION_BYTES: u64 = 1024 * 1024;
/// A lower rate is more likely a mistaken unit than intended.
const MIN_PUBLISH_BYTES_PER_SECOND: u64 = 1024;

const DEFAULT_RING_BYTES: u64 = 64 * 1024 * 1024;
const DEFAULT_WINDOW_BYTES: u64 = 8 * 1024 * 1024;

/// What an acknowledgement of the stream means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StreamClass {
    /// The record is in the broker's memory.
    Memory,
    /// The record is synced to the broker's disk, unless the stream has a sync interval.
    #[default]
    Durable,
    /// The record is synced to the disks of two of the three brokers that have its shard.
    Quorum,
}

impl StreamClass {
    /// Whether its records are kept on disks.
    pub const fn has_logs(self) -> bool {
        !matches!(self, Self::Memory)
    }
}

/// Who chooses the shard of a key, and how.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Partitioner {
    /// Every key has one shard, which Felix's clients compute.
    #[default]
    Felix,
    /// Kafka's producers choose the shard, so a key may be in any. Felix's publishers choose as Kafka's Java client does.
    Kafka,
}

/// How the publishers of a stream compress their batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "Option<String>")]
pub enum Compression {
    /// They do not compress.
    #[default]
    None,
    /// Zstandard, which saves more bytes.
    Zstd,
    /// LZ4, which takes less processor time.
    Lz4,
}

impl TryFrom<Option<String>> for Compression {
    type Error = String;

    fn try_from(word: Option<String>) -> Result<Self, String> {
        let word = word.as_deref().unwrap_or("none");
        match word.trim().to_ascii_lowercase().as_str() {
            "none" => Ok(Self::None),
            "zstd" => Ok(Self::Zstd),
            "lz4" => Ok(Self::Lz4),
            _ => Err(format!(
                "compression `{word:.40}` is unknown; use zstd, lz4 or none"
            )),
        }
    }
}

/// What a durable stream keeps. Old records are removed when either limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RetentionSpec {
    /// For how long records are kept, in seconds; 7 days unless set, and one hour in a compacted stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
    /// How many bytes each shard keeps; no limit unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

impl RetentionSpec {
    /// The age that is in force, unless the stream is compacted. See [`StreamSpec::retention_age`].
    pub fn age(&self) -> Duration {
        Duration::from_secs(self.age_seconds.unwrap_or(DEFAULT_AGE_SECONDS))
    }
}

/// The settings of a compacted stream, which keeps the latest record of each key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Compaction {
    /// For how long a deletion is kept, in seconds; for ever unless set.
    #[serde(rename = "deletionRetentionSeconds", skip_serializing_if = "Option::is_none")]
    pub deletion_retention: Option<u64>,
}

/// What happens to a subscription that lags by more than its window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SlowSubscriberPolicy {
    /// The oldest undelivered bytes of one window are kept. Later records are skipped until the window has space again.
    #[default]
    DropNew,
    /// The newest bytes of one window are kept, and older records are skipped.
    DropOld,
    /// Publishers are slowed down until the subscription has caught up.
    Block,
}

impl SlowSubscriberPolicy {
    /// Every policy, in the order in which documentation and metrics name them.
    pub const ALL: [Self; 3] = [Self::DropNew, Self::DropOld, Self::Block];

    /// The name used in documents, settings and metric labels.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DropNew => "drop_new",
            Self::DropOld => "drop_old",
            Self::Block => "block",
        }
    }
}

/// What happens to a stream's publishers when the broker's memory budget is used up, or when they reach the rate limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OverloadPolicy {
    /// They are slowed down: their batches wait until the broker may go on.
    #[default]
    Pace,
    /// Their batches are refused with `Overloaded` or `RateLimited`, and what follows them with `SequenceGap`, so that order is kept.
    Shed,
}

/// The stream's default for subscriptions that do not keep up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct SlowSubscriberSpec {
    /// The policy of subscriptions that choose none.
    pub policy: SlowSubscriberPolicy,
    /// The window of subscriptions that choose none, in bytes; at most the ring.
    pub window_bytes: u64,
    /// Whether a subscription may slow down the stream's publishers.
    pub allow_block: bool,
}

impl Default for SlowSubscriberSpec {
    fn default() -> Self {
        Self {
            policy: SlowSubscriberPolicy::default(),
            window_bytes: DEFAULT_WINDOW_BYTES,
            allow_block: false,
        }
    }
}

/// The configuration of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct StreamSpec {
    /// What an acknowledgement means. Cannot change.
    #[serde(deserialize_with = "class_or_null")]
    pub class: StreamClass,
    /// If set, a durable stream acknowledges and delivers records before their sync, which follows within this time. Cannot change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync_interval_seconds: Option<u64>,
    /// Number of ordered logs, 1 to [`MAX_SHARDS`]. It can only rise.
    pub shards: u16,
    /// How keys are placed. Cannot change.
    #[serde(skip_serializing_if = "crate::catalogue::is_default")]
    pub partitioner: Partitioner,
    /// Bytes of recent batches kept in memory for each shard.
    pub ring_bytes: u64,
    /// What happens to publishers when the broker's memory budget is used up, or when they reach the rate limit.
    pub overload: OverloadPolicy,
    /// The default for subscriptions that do not keep up.
    pub slow_subscriber: SlowSubscriberSpec,
    /// What a durable stream keeps. Of a compacted stream, it limits only the full history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionSpec>,
    /// Set for a compacted stream. Whether it is set cannot change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compaction>,
    /// Who may use the stream, in addition to the rules for all streams. Only for brokers that check tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Vec<Rule>>,
    /// The rate limit of each shard, for all its publishers together. `None` means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish_bytes_per_second: Option<u64>,
    /// How many ids of records each shard remembers, 1 to [`MAX_DEDUPLICATION_WINDOW`]. With `None`, records with an id are refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deduplication_window: Option<u32>,
    /// How publishers compress. Stored batches keep their codec when it changes.
    #[serde(skip_serializing_if = "crate::catalogue::is_default")]
    pub compression: Compression,
    /// The size of a shard's log at which it refuses records. It deletes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// The team whose budget the stream is charged to. Cannot change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
}

/// Clients write null for a class that they leave to the broker. Brokers before 0.8.0 refuse that, and do not make a memory stream.
fn class_or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StreamClass, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl Default for StreamSpec {
    fn default() -> Self {
        Self {
            class: StreamClass::default(),
            sync_interval_seconds: None,
            shards: 1,
            partitioner: Partitioner::default(),
            ring_bytes: DEFAULT_RING_BYTES,
            overload: OverloadPolicy::default(),
            slow_subscriber: SlowSubscriberSpec::default(),
            retention: None,
            compaction: None,
            access: None,
            publish_bytes_per_second: None,
            deduplication_window: None,
            max_bytes: None,
            team: None,
            compression: Compression::None,
        }
    }
}

/// A value outside its bounds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct SpecError {
    /// Path of the field in the spec.
    pub field: &'static str,
    /// What is wrong and what is allowed.
    pub message: String,
}

impl SpecError {
    pub(crate) fn new(field: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { field, message }
    }
}

fn invalid(field: &'static str, message: impl Into<String>) -> Result<(), SpecError> {
    Err(SpecError::new(field, message))
}

/// Checks the lower bound of an optional limit.
pub(crate) fn check_at_least(field: &'static str, limit: Option<u64>, least: u64) -> Result<(), SpecError> {
    if let Some(limit) = limit
        && limit < least
    {
        let message = format!("is {limit}, must be at least {least}; leave it out for no limit");
        return invalid(field, message);
    }
    Ok(())
}

impl StreamSpec {
    /// The defaults with the class `memory`, whose records are lost when the broker stops.
    pub fn memory() -> Self {
        Self {
            class: StreamClass::Memory,
            ..Self::default()
        }
    }

    /// How long an acknowledged record of a durable stream may wait for its sync. `None` if the sync comes first.
    pub fn sync_interval(&self) -> Option<Duration> {
        self.sync_interval_seconds.map(Duration::from_secs)
    }

    /// Whether an acknowledged record survives a crash. Each feature whose promise rests on that asks here.
    pub const fn syncs_before_ack(&self) -> bool {
        self.class.has_logs() && self.sync_interval_seconds.is_none()
    }

    /// For how long a durable or quorum stream keeps all its records.
    pub fn retention_age(&self) -> Duration {
        let retention = self.retention.unwrap_or_default();
        if self.compaction.is_some() && retention.age_seconds.is_none() {
            return Duration::from_secs(DEFAULT_COMPACTED_AGE_SECONDS);
        }
        retention.age()
    }

    /// Whether the age spares the records that a group or a named subscription has yet to finish. It does if nobody has set it.
    /// A compacted stream needs no such rule, because its age removes only replaced values.
    pub fn keeps_unfinished(&self) -> bool {
        self.compaction.is_none() && self.retention.unwrap_or_default().age_seconds.is_none()
    }

    /// After how many seconds a compacted stream drops a deletion. `None` if it stays for ever, which the longest retention also means.
    pub fn deletion_expiry(&self) -> Option<u64> {
        let seconds = self.compaction?.deletion_retention;
        seconds.filter(|seconds| *seconds != MAX_AGE_SECONDS)
    }

    /// What the stream's owner should be told about this spec.
    pub fn warning(&self) -> Option<&'static str> {
        let retention = self.compaction.and(self.retention)?;
        history_warning(retention.age_seconds, retention.bytes)
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// The first field that is out of bounds.
    pub fn check(&self) -> Result<(), SpecError> {
        if self.shards == 0 || self.shards > MAX_SHARDS {
            return invalid(
                "spec.shards",
                format!("is {}, must be 1 to {MAX_SHARDS}", self.shards),
            );
        }
        if self.ring_bytes < MIN_RING_BYTES || self.ring_bytes > MAX_RING_BYTES {
            let message = format!(
                "is {}, must be {MIN_RING_BYTES} to {MAX_RING_BYTES}",
                self.ring_bytes
            );
            return invalid("spec.ringBytes", message);
        }
        check_at_least(
            "spec.publishBytesPerSecond",
            self.publish_bytes_per_second,
            MIN_PUBLISH_BYTES_PER_SECOND,
        )?;
        if let Some(ids) = self.deduplication_window
            && !(1..=MAX_DEDUPLICATION_WINDOW).contains(&ids)
        {
            let message = format!("is {ids}, must be 1 to {MAX_DEDUPLICATION_WINDOW}, or left out");
            return invalid("spec.deduplicationWindow", message);
        }
        self.check_sync_interval()?;
        match self.class {
            StreamClass::Memory => self.check_memory(),
            StreamClass::Durable | StreamClass::Quorum => self.check_durable(),
        }
    }

    fn check_sync_interval(&self) -> Result<(), SpecError> {
        let Some(seconds) = self.sync_interval_seconds else {
            return Ok(());
        };
        let message = if !(1..=MAX_SYNC_INTERVAL_SECONDS).contains(&seconds) {
            &format!(
                "is {seconds}, must be 1 to {MAX_SYNC_INTERVAL_SECONDS}; leave it out for a sync before each ack"
            )
        } else if self.class != StreamClass::Durable {
            "is only for durable streams; leave it out, or name the class durable"
        } else if self.compaction.is_some() {
            "is not for compacted streams, in which a crash would bring back replaced values; leave it out"
        } else if self.deduplication_window.is_some() {
            "rules out deduplicationWindow, because a record that a crash has lost would be delivered twice; set only one of the two"
        } else {
            return Ok(());
        };
        invalid("spec.syncIntervalSeconds", message)
    }

    fn check_durable(&self) -> Result<(), SpecError> {
        let no_policy = "has no meaning for a durable or quorum stream, whose slow subscribers read from the disk; leave it out, or name the class memory";
        if self.slow_subscriber.policy != SlowSubscriberPolicy::default() {
            return invalid("spec.slowSubscriber.policy", no_policy);
        }
        if self.slow_subscriber.allow_block {
            return invalid("spec.slowSubscriber.allowBlock", no_policy);
        }
        let RetentionSpec { age_seconds, bytes } = self.retention.unwrap_or_default();
        if let Some(age) = age_seconds.filter(|age| !(MIN_AGE_SECONDS..=MAX_AGE_SECONDS).contains(age)) {
            let message = format!("is {age}, must be {MIN_AGE_SECONDS} to {MAX_AGE_SECONDS} seconds");
            return invalid("spec.retention.ageSeconds", message);
        }
        let deletions = self.compaction.unwrap_or_default().deletion_retention;
        if let Some(seconds) = deletions.filter(|seconds| !(1..=MAX_AGE_SECONDS).contains(seconds)) {
            let message = format!(
                "is {seconds}, must be 1 to {MAX_AGE_SECONDS}; leave it out to keep deletions for ever"
            );
            return invalid("spec.compaction.deletionRetentionSeconds", message);
        }
        if self.compaction.is_some() && self.compression != Compression::None {
            let message = "is not for compacted streams, whose records stay plain; leave it out";
            return invalid("spec.compression", message);
        }
        if self.max_bytes.is_some() && self.is_limited_by_retention() {
            let message =
                "refuses new records, while retention.bytes removes old ones; set only one of the two";
            return invalid("spec.maxBytes", message);
        }
        check_at_least("spec.maxBytes", self.max_bytes, MIN_RETENTION_BYTES)?;
        check_at_least("spec.retention.bytes", bytes, MIN_RETENTION_BYTES)
    }

    /// Whether `retention.bytes` limits the size of its logs. In a compacted stream, that limits only the full history.
    pub fn is_limited_by_retention(&self) -> bool {
        self.compaction.is_none() && self.retention.is_some_and(|retention| retention.bytes.is_some())
    }

    fn check_memory(&self) -> Result<(), SpecError> {
        if self.retention.is_some() {
            let message =
                "is only for durable and quorum streams; a memory stream keeps what fits into ringBytes";
            return invalid("spec.retention", message);
        }
        if self.compaction.is_some() {
            let message = "is only for durable and quorum streams; choose one of these classes";
            return invalid("spec.compaction", message);
        }
        if self.max_bytes.is_some() {
            let message =
                "is only for durable and quorum streams; a memory stream keeps what fits into ringBytes";
            return invalid("spec.maxBytes", message);
        }
        let slow = &self.slow_subscriber;
        if slow.window_bytes < MIN_WINDOW_BYTES || slow.window_bytes > self.ring_bytes {
            let message = format!(
                "is {}, must be {MIN_WINDOW_BYTES} to ringBytes ({})",
                slow.window_bytes, self.ring_bytes
            );
            return invalid("spec.slowSubscriber.windowBytes", message);
        }
        if slow.policy == SlowSubscriberPolicy::Block && !slow.allow_block {
            let message = "is block, which needs slowSubscriber.allowBlock: true";
            return invalid("spec.slowSubscriber.policy", message);
        }
        Ok(())
    }

    /// The first immutable field that differs in `next`, if any.
    pub fn immutable_difference(&self, next: &Self) -> Option<&'static str> {
        let before = json!(self);
        let after = json!(next);
        STREAM_FIELDS
            .iter()
            .find(|field| !field.can_change && field.read(&before) != field.read(&after))
            .map(|field| field.path)
            .or_else(|| (next.shards < self.shards).then_some("spec.shards"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(change: impl FnOnce(&mut StreamSpec)) -> StreamSpec {
        let mut spec = StreamSpec::memory();
        change(&mut spec);
        spec
    }

    #[test]
    fn the_default_is_within_its_own_bounds() {
        assert_eq!(StreamSpec::default().check(), Ok(()));
        assert_eq!(StreamSpec::memory().check(), Ok(()));
    }

    #[test]
    fn each_bound_names_its_field() {
        let field = |spec: StreamSpec| spec.check().unwrap_err().field;
        assert_eq!(field(with(|s| s.shards = 0)), "spec.shards");
        assert_eq!(field(with(|s| s.shards = MAX_SHARDS + 1)), "spec.shards");
        assert_eq!(
            field(with(|s| s.ring_bytes = MIN_RING_BYTES - 1)),
            "spec.ringBytes"
        );
        assert_eq!(
            field(with(|s| s.ring_bytes = MAX_RING_BYTES + 1)),
            "spec.ringBytes"
        );
        assert_eq!(
            field(with(|s| s.slow_subscriber.window_bytes = 1)),
            "spec.slowSubscriber.windowBytes"
        );
        assert_eq!(
            field(with(|s| s.slow_subscriber.window_bytes = s.ring_bytes + 1)),
            "spec.slowSubscriber.windowBytes"
        );
        assert_eq!(
            field(with(|s| s.slow_subscriber.policy = SlowSubscriberPolicy::Block)),
            "spec.slowSubscriber.policy"
        );
    }

    #[test]
    fn only_durable_streams_have_a_retention_and_only_memory_streams_a_policy() {
        let refused = |class: &str, rest: &str| {
            let spec: StreamSpec = serde_json::from_str(&format!(r#"{{"class":"{class}",{rest}}}"#)).unwrap();
            spec.check().err().map(|error| error.field)
        };
        assert_eq!(refused("memory", r#""retention":{}"#), Some("spec.retention"));
        assert_eq!(refused("memory", r#""compaction":{}"#), Some("spec.compaction"));
        for (rest, field) in [
            (r#""compaction":{"deletionRetentionSeconds":1}"#, None),
            (
                r#""compaction":{"deletionRetentionSeconds":0}"#,
                Some("spec.compaction.deletionRetentionSeconds"),
            ),
            (r#""ringBytes":65536"#, None),
            (r#""compression":"zstd""#, None),
            (r#""compaction":{},"compression":"none""#, None),
            (r#""compaction":{},"compression":"lz4""#, Some("spec.compression")),
            (r#""retention":{"ageSeconds":60,"bytes":1048576}"#, None),
            (
                r#""retention":{"ageSeconds":59}"#,
                Some("spec.retention.ageSeconds"),
            ),
            (r#""deduplicationWindow":131072"#, None),
            (
                r#""deduplicationWindow":131073"#,
                Some("spec.deduplicationWindow"),
            ),
            (r#""deduplicationWindow":0"#, Some("spec.deduplicationWindow")),
            (r#""retention":{"bytes":0}"#, Some("spec.retention.bytes")),
            (
                r#""slowSubscriber":{"policy":"drop_old"}"#,
                Some("spec.slowSubscriber.policy"),
            ),
            (
                r#""slowSubscriber":{"allowBlock":true}"#,
                Some("spec.slowSubscriber.allowBlock"),
            ),
        ] {
            assert_eq!(refused("durable", rest), field, "{rest}");
        }
    }

    #[test]
    fn a_sync_interval_has_bounds_and_rules_out_what_needs_the_sync() {
        for (class, seconds, rest, reason) in [
            ("durable", 0, "", "must be 1 to 60"),
            ("durable", 61, "", "must be 1 to 60"),
            ("memory", 1, "", "name the class durable"),
            ("quorum", 1, "", "name the class durable"),
            ("durable", 1, r#","compaction":{}"#, "compacted"),
            (
                "durable",
                60,
                r#","deduplicationWindow":1"#,
                "deduplicationWindow",
            ),
        ] {
            let text = format!(r#"{{"class":"{class}","syncIntervalSeconds":{seconds}{rest}}}"#);
            let spec: StreamSpec = serde_json::from_str(&text).unwrap();
            let error = spec.check().unwrap_err();
            assert_eq!(error.field, "spec.syncIntervalSeconds");
            assert!(error.message.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn compression_is_read_as_people_write_it_and_is_stored_only_when_it_is_on() {
        let read = |word: &str| serde_json::from_str::<StreamSpec>(&format!(r#"{{"compression":{word}}}"#));
        let lz4 = read(r#"" LZ4""#).unwrap();
        assert_eq!(json!(lz4)["compression"], "lz4");
        for off in [r#""None""#, "null"] {
            assert_eq!(json!(read(off).unwrap()).get("compression"), None);
        }
        let error = read(r#""gzip""#).unwrap_err().to_string();
        assert!(error.contains("use zstd, lz4 or none"), "{error}");
    }

    #[test]
    fn json_uses_the_names_of_the_api_and_refuses_unknown_ones() {
        let json = serde_json::to_value(StreamSpec::memory()).unwrap();
        assert_eq!(json["slowSubscriber"]["policy"], "drop_new");
        assert_eq!(json["class"], "memory");
        assert_eq!(json["overload"], "pace");
        let error = serde_json::from_str::<StreamSpec>(r#"{"shard": 2}"#).unwrap_err();
        assert!(error.to_string().contains("`shard`"), "{error}");
    }
}
