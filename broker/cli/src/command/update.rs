//! The flags of `streams update`, and how they change the spec of a stream.

use clap::{ArgGroup, Args};
use felix_admin::{Compression, Stream, StreamClass, StreamSpec};
use serde::{Deserialize, Serialize};

use super::{LimitStream, NewLimit, limits, policies::Policies, settings, values};
use crate::exit::Failure;

#[derive(Args, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true).args(Policies::FLAGS))]
pub(crate) struct UpdateStream {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) name: String,
    /// How long a durable or quorum stream keeps records, for example 36h or forever
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = values::seconds, allow_negative_numbers = true)]
    retention_age: Option<u64>,
    /// How much each shard of a durable or quorum stream keeps, for example 10Gi. Write none for no limit
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = limits::size, allow_negative_numbers = true)]
    retention_bytes: Option<NewLimit<u64>>,
    /// The size at which each shard refuses records, for example 10Gi. It deletes nothing. Write none for no limit
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = limits::size, allow_negative_numbers = true)]
    max_bytes: Option<NewLimit<u64>>,
    /// How long a compacted stream keeps tombstones, for example 7d or forever
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = limits::age, allow_negative_numbers = true)]
    deletion_retention: Option<NewLimit<u64>>,
    /// How many bytes of its newest records each shard keeps in memory, for example 64Mi
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = values::bytes)]
    ring_bytes: Option<u64>,
    /// How many bytes each shard accepts in a second, for example 10Mi. Write none for no limit
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = limits::rate)]
    publish_bytes_per_second: Option<NewLimit<u64>>,
    /// How many record ids each shard remembers, in order to drop duplicates. Write none to refuse records with an id
    #[arg(long, group = "settings", value_name = "NUMBER", value_parser = limits::count)]
    deduplication_window: Option<NewLimit<u32>>,
    /// How publishers compress their batches from now on: zstd saves more bytes, and lz4 takes less CPU time. Stored records stay as they are
    #[arg(long, group = "settings", value_name = "CODEC", ignore_case = true, value_parser = settings::compression())]
    compression: Option<Compression>,
    #[command(flatten)]
    #[serde(default)]
    policies: Policies,
    // The class cannot change. It is accepted, so that the flags of `create` can be reused.
    #[arg(long, group = "settings", hide = true, ignore_case = true, value_parser = settings::class())]
    class: Option<StreamClass>,
    /// A higher number of shards: a multiple of the present one, or any with Kafka's partitioner. This cannot be undone
    #[arg(long, alias = "partitions", group = "settings", value_name = "NUMBER", value_parser = values::shards)]
    pub(crate) shards: Option<u32>,
    /// Let a memory stream lose its records, which it does when it gets more shards
    #[arg(long, requires = "shards")]
    #[serde(default)]
    pub(crate) discard_records: bool,
    /// Do not ask for confirmation if the stream will keep fewer records, or get more shards
    #[arg(long, short)]
    pub(crate) yes: bool,
}

impl From<&LimitStream> for UpdateStream {
    fn from(flags: &LimitStream) -> Self {
        Self {
            name: flags.name.clone(),
            publish_bytes_per_second: Some(flags.publish_bytes_per_second),
            ..Self::default()
        }
    }
}

impl UpdateStream {
    /// The spec with the given settings. All others stay as they are.
    pub(crate) fn apply(&self, spec: &StreamSpec) -> Result<StreamSpec, Failure> {
        if self.class.as_ref().is_some_and(|class| *class != spec.class) {
            return Err(Failure::usage(format!(
                "--class of the stream {} cannot change; create another stream",
                self.name
            )));
        }
        if spec.class == StreamClass::Memory
            && (self.retention_age.is_some() || self.retention_bytes.is_some())
        {
            return Err(Failure::usage(format!(
                "{} is a memory stream, which has no retention; set its size with --ring-bytes",
                self.name
            )));
        }
        if spec.class == StreamClass::Memory && self.more_shards(spec).is_some() && !self.discard_records {
            return Err(Failure::usage(format!(
                "{} is a memory stream, which loses its records when it gets more shards; add --discard-records",
                self.name
            )));
        }
        let mut spec = spec.clone();
        spec.shards = self.shards.unwrap_or(spec.shards);
        spec.retention.age_seconds = self.retention_age.or(spec.retention.age_seconds);
        spec.retention.bytes = self.retention_bytes.map_or(spec.retention.bytes, NewLimit::value);
        spec.max_bytes = self.max_bytes.map_or(spec.max_bytes, NewLimit::value);
        if let Some(limit) = self.deletion_retention {
            let not_compacted = || {
                Failure::usage(format!(
                    "{} is not compacted, so it has no --deletion-retention; use --retention-age",
                    self.name
                ))
            };
            let compaction = spec.compaction.as_mut().ok_or_else(not_compacted)?;
            compaction.deletion_retention_seconds = limit.value();
        }
        if let Some(limit) = self.publish_bytes_per_second {
            spec.publish_bytes_per_second = limit.value();
        }
        if let Some(window) = self.deduplication_window {
            spec.deduplication_window = window.value();
        }
        if let Some(compression) = &self.compression {
            spec.compression = compression.clone();
        }
        if let Some(ring) = self.ring_bytes {
            spec.ring_bytes = Some(ring);
            // A window may not exceed the ring.
            let window = &mut spec.slow_subscriber.window_bytes;
            *window = window.map(|window| window.min(ring));
        }
        self.policies.apply(&mut spec);
        Ok(spec)
    }

    /// The new number of shards, if it is higher.
    pub(crate) fn more_shards(&self, spec: &StreamSpec) -> Option<u32> {
        self.shards.filter(|shards| *shards > spec.shards)
    }

    /// Whether the change may remove records that the stream would otherwise keep.
    pub(crate) fn keeps_less(&self, stream: &Stream) -> bool {
        let is_lower =
            |new: Option<u64>, old: Option<u64>| new.is_some_and(|new| new < old.unwrap_or(u64::MAX));
        if stream.spec.class == StreamClass::Memory {
            return is_lower(self.ring_bytes, stream.spec.ring_bytes);
        }
        let compaction = stream.spec.compaction.unwrap_or_default();
        is_lower(self.retention_age, Some(stream.spec.retention_age()))
            || is_lower(
                self.deletion_retention.and_then(NewLimit::value),
                compaction.deletion_retention_seconds,
            )
            || is_lower(
                self.retention_bytes.and_then(NewLimit::value),
                stream.retention_bytes(),
            )
    }

    pub(crate) const fn sets_deletion_retention(&self) -> bool {
        self.deletion_retention.is_some()
    }

    pub(crate) const fn retention_age(&self) -> Option<u64> {
        self.retention_age
    }

    pub(crate) const fn lifts_retention_bytes(&self) -> bool {
        matches!(self.retention_bytes, Some(NewLimit::Lifted))
    }
}
