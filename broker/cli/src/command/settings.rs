//! The flags of `streams create` that configure the stream.

use clap::{Args, builder::TypedValueParser};
use felix_admin::{Compaction, Partitioner, Retention, SlowSubscriber, StreamClass, StreamSpec};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    policies::{Policies, one_of},
    values,
};
use crate::{exit::Failure, json::text};

/// The default of `slowSubscriber.windowBytes`. A window may not exceed the ring.
const DEFAULT_WINDOW_BYTES: u64 = 8 << 20;

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    /// Where records are stored: memory keeps them in memory, durable on one broker's disk, and quorum replicates them to three brokers
    #[arg(long, default_value = "memory", ignore_case = true, value_parser = class())]
    class: StreamClass,
    /// Number of shards. Records with the same key go to the same shard. The number cannot change later
    #[arg(long, default_value_t = 1, value_name = "NUMBER", value_parser = values::shards)]
    shards: u32,
    /// How keys are mapped to shards. Choose kafka if Kafka's producers send records with keys to a stream with several shards [default: felix]
    #[arg(long, ignore_case = true, value_parser = partitioner())]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partitioner: Option<Partitioner>,
    /// Keep the latest record of each key for ever, whatever the retention. The stream must be durable or quorum
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    compacted: bool,
    /// How long a compacted stream keeps deletions, for example 7d [default: for ever]
    #[arg(long, requires = "compacted", value_name = "DURATION", value_parser = values::seconds)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deletion_retention: Option<u64>,
    /// How long a durable or quorum stream keeps records, for example 36h [default: 7d, or 1h if compacted]
    #[arg(long, value_name = "DURATION", value_parser = values::seconds)]
    retention_age: Option<u64>,
    /// How much each shard of a durable or quorum stream keeps, for example 10Gi [default: what `felix limits` shows]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes)]
    retention_bytes: Option<u64>,
    /// How many bytes of its newest records each shard keeps in memory [default: 64Mi]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes)]
    ring_bytes: Option<u64>,
    /// How many bytes each shard accepts in a second, for example 10Mi [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = values::rate)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    publish_bytes_per_second: Option<u64>,
    /// How many record ids each shard remembers, in order to drop duplicates [default: records with an id are refused]
    #[arg(long, value_name = "NUMBER")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deduplication_window: Option<u32>,
    #[command(flatten)]
    #[serde(default, skip_serializing_if = "Policies::is_empty")]
    policies: Policies,
}

impl Settings {
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.class == StreamClass::Memory && self.retention_age.or(self.retention_bytes).is_some() {
            return Err(Failure::usage(
                "a memory stream has no retention; add --class durable, or set its size with --ring-bytes",
            ));
        }
        if self.class == StreamClass::Memory && self.compacted {
            return Err(Failure::usage(
                "a memory stream cannot be compacted; add --class durable or --class quorum",
            ));
        }
        Ok(())
    }

    pub(crate) fn spec(&self) -> StreamSpec {
        let mut spec = StreamSpec {
            class: self.class.clone(),
            shards: self.shards,
            partitioner: self.partitioner.clone().unwrap_or_default(),
            ring_bytes: self.ring_bytes,
            slow_subscriber: SlowSubscriber {
                window_bytes: self.ring_bytes.filter(|ring| *ring < DEFAULT_WINDOW_BYTES),
                ..SlowSubscriber::default()
            },
            retention: Retention {
                age_seconds: self.retention_age,
                bytes: self.retention_bytes,
            },
            compaction: self.compacted.then_some(Compaction {
                deletion_retention_seconds: self.deletion_retention,
            }),
            publish_bytes_per_second: self.publish_bytes_per_second,
            deduplication_window: self.deduplication_window,
            ..StreamSpec::default()
        };
        self.policies.apply(&mut spec);
        spec
    }

    /// Fails if the stream that exists already differs in what cannot change.
    fn check_immutable(&self, name: &str, existing: &StreamSpec) -> Result<(), Failure> {
        if (&self.class, self.shards) != (&existing.class, existing.shards) {
            return Err(Failure::permanent(format!(
                "the stream {name} exists with --class {} --shards {}, which cannot change; give these flags to use it as it is, or choose another name",
                text(&json!(existing.class)),
                existing.shards
            )));
        }
        if self
            .partitioner
            .as_ref()
            .is_some_and(|wanted| *wanted != existing.partitioner)
        {
            return Err(Failure::permanent(format!(
                "the stream {name} exists with --partitioner {}, which cannot change; choose another name",
                text(&json!(existing.partitioner))
            )));
        }
        if self.compacted != existing.compaction.is_some() {
            let with = if self.compacted { "without" } else { "with" };
            return Err(Failure::permanent(format!(
                "the stream {name} exists {with} --compacted, which cannot change; choose another name"
            )));
        }
        Ok(())
    }

    /// Fails unless the stream that exists already has this class, these shards, and the limits that were given. `command_for`
    /// returns the command that changes the stream to some flags.
    pub(crate) fn check_existing(
        &self,
        name: &str,
        existing: &StreamSpec,
        command_for: impl FnOnce(&str) -> String,
    ) -> Result<(), Failure> {
        self.check_immutable(name, existing)?;
        let other = |flag, wanted: Option<u64>, found, print: fn(u64) -> String| {
            let other = wanted.filter(|_| wanted != found)?;
            Some(format!("--{flag} {}", print(other)))
        };
        let size = values::exact_bytes;
        let flags = [
            other(
                "retention-age",
                self.retention_age,
                Some(existing.retention_age()),
                values::exact_age,
            ),
            other(
                "retention-bytes",
                self.retention_bytes,
                existing.retention.bytes,
                size,
            ),
            other(
                "deletion-retention",
                self.deletion_retention,
                existing.compaction.unwrap_or_default().deletion_retention_seconds,
                values::exact_age,
            ),
            other("ring-bytes", self.ring_bytes, existing.ring_bytes, size),
            other(
                "publish-bytes-per-second",
                self.publish_bytes_per_second,
                existing.publish_bytes_per_second,
                size,
            ),
            other(
                "deduplication-window",
                self.deduplication_window.map(u64::from),
                existing.deduplication_window.map(u64::from),
                |ids| ids.to_string(),
            ),
        ];
        let flags = Vec::from_iter(
            flags
                .into_iter()
                .flatten()
                .chain(self.policies.differing(existing)),
        )
        .join(" ");
        if flags.is_empty() {
            return Ok(());
        }
        Err(Failure::permanent(format!(
            "the stream {name} exists, but not with {flags}; to change it, run `{}`",
            command_for(&flags)
        )))
    }

    /// The flag that sets a field of the admin API.
    pub(crate) fn flag_of(field: &str) -> Option<&'static str> {
        match field {
            "spec.class" => Some("--class"),
            "spec.shards" => Some("--shards"),
            "spec.partitioner" => Some("--partitioner"),
            "spec.retention.ageSeconds" => Some("--retention-age"),
            "spec.retention.bytes" => Some("--retention-bytes"),
            "spec.compaction" => Some("--compacted"),
            "spec.compaction.deletionRetentionSeconds" => Some("--deletion-retention"),
            "spec.ringBytes" => Some("--ring-bytes"),
            "spec.publishBytesPerSecond" => Some("--publish-bytes-per-second"),
            "spec.deduplicationWindow" => Some("--deduplication-window"),
            "spec.slowSubscriber.allowBlock" => Some("--allow-block"),
            "spec.slowSubscriber.policy" => Some("--policy"),
            "spec.slowSubscriber.windowBytes" => Some("--window-bytes"),
            "spec.defaultRetentionBytes" => Some("--default-retention-bytes"),
            "spec.connectionsPerIdentity" => Some("--connections-per-identity"),
            _ => None,
        }
    }
}

pub(super) fn class() -> impl TypedValueParser<Value = StreamClass> {
    one_of(&["memory", "durable", "quorum"])
}

fn partitioner() -> impl TypedValueParser<Value = Partitioner> {
    one_of(&["felix", "kafka"])
}
