//! The flags of `streams create` that configure the stream.

use clap::{
    Args,
    builder::{PossibleValue, TypedValueParser},
};
use felix_admin::{Compaction, Compression, Partitioner, Retention, SlowSubscriber, StreamClass, StreamSpec};
use felix_fields::{Kind, MAX_AGE_SECONDS, STREAM_FIELDS, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{policies::Policies, values, words::one_of};
use crate::{exit::Failure, json::text};

/// The default of `slowSubscriber.windowBytes`. A window may not exceed the ring.
const DEFAULT_WINDOW_BYTES: u64 = 8 << 20;

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    /// Where records are stored: memory keeps them in memory until the broker stops, durable on one broker's disk, and quorum replicates them to three brokers [default: quorum in a cluster, and durable on a single broker]
    #[arg(long, ignore_case = true, value_parser = class())]
    class: Option<StreamClass>,
    /// Let a durable stream acknowledge and deliver records before their sync. A crash can then lose those of about this time, 1s to 60s [default: a sync before each ack]
    #[arg(long, value_name = "DURATION", value_parser = values::sync_interval)]
    sync_interval: Option<u64>,
    /// Number of shards. Records with the same key go to the same shard. The number can rise later, but not fall
    #[arg(long, alias = "partitions", default_value_t = 1, value_name = "NUMBER", value_parser = values::shards)]
    shards: u32,
    /// How keys are mapped to shards. Choose kafka if Kafka's producers send records with keys to a stream with several shards [default: felix]
    #[arg(long, ignore_case = true, value_parser = partitioner())]
    partitioner: Option<Partitioner>,
    /// Keep the latest record of each key for ever, whatever the retention. The stream must be durable or quorum
    #[arg(long)]
    #[serde(default)]
    compacted: bool,
    /// How long a compacted stream keeps tombstones, for example 7d [default: forever]
    #[arg(long, requires = "compacted", value_name = "DURATION", value_parser = values::seconds, allow_negative_numbers = true)]
    deletion_retention: Option<u64>,
    /// How long a durable or quorum stream keeps records, for example 36h or forever [default: 7d, and longer while a group or a named subscription has yet to finish them, or a dead letter waits for its redrive; 1h if compacted]
    #[arg(long, value_name = "DURATION", value_parser = values::seconds, allow_negative_numbers = true)]
    retention_age: Option<u64>,
    /// How much each shard of a durable or quorum stream keeps, for example 10Gi [default: what `felix limits` shows]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes, allow_negative_numbers = true)]
    retention_bytes: Option<u64>,
    /// The size at which each shard of a durable or quorum stream refuses records, for example 10Gi. It deletes nothing [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes, allow_negative_numbers = true)]
    max_bytes: Option<u64>,
    /// How many bytes of its newest records each shard keeps in memory [default: 64Mi]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes)]
    ring_bytes: Option<u64>,
    /// How many bytes each shard accepts in a second, for example 10Mi [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = values::rate)]
    publish_bytes_per_second: Option<u64>,
    /// How many record ids each shard remembers, in order to drop duplicates [default: records with an id are refused]
    #[arg(long, value_name = "NUMBER")]
    deduplication_window: Option<u32>,
    /// How publishers compress their batches: zstd saves more bytes, and lz4 takes less CPU time. Records with an id stay uncompressed [default: none]
    #[arg(long, value_name = "CODEC", ignore_case = true, value_parser = compression())]
    compression: Option<Compression>,
    #[command(flatten)]
    #[serde(default)]
    policies: Policies,
}

impl Settings {
    pub(super) fn check(&self) -> Result<(), Failure> {
        let is_memory = self.class == Some(StreamClass::Memory);
        if is_memory && self.retention_age.or(self.retention_bytes).is_some() {
            return Err(Failure::usage(
                "a memory stream has no retention; leave out --class, or set its size with --ring-bytes",
            ));
        }
        if is_memory && self.compacted {
            return Err(Failure::usage(
                "a memory stream cannot be compacted; leave out --class, or choose durable or quorum",
            ));
        }
        Ok(())
    }

    pub(crate) fn spec(&self) -> StreamSpec {
        let mut spec = StreamSpec {
            class: self.class.clone().unwrap_or_default(),
            sync_interval_seconds: self.sync_interval,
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
                deletion_retention_seconds: self.deletion_retention.filter(|age| *age != MAX_AGE_SECONDS),
            }),
            publish_bytes_per_second: self.publish_bytes_per_second,
            deduplication_window: self.deduplication_window,
            max_bytes: self.max_bytes,
            compression: self.compression.clone().unwrap_or_default(),
            ..StreamSpec::default()
        };
        self.policies.apply(&mut spec);
        spec
    }

    /// Fails unless the stream that exists already has these shards, and the other settings that were given.
    /// `command_for` returns the command that changes the stream to some flags.
    pub(crate) fn check_existing(
        &self,
        name: &str,
        existing: &StreamSpec,
        command_for: impl FnOnce(&str) -> String,
    ) -> Result<(), Failure> {
        let is_other_class = self.class.as_ref().is_some_and(|class| *class != existing.class);
        if is_other_class || self.shards < existing.shards {
            return Err(Failure::permanent(format!(
                "the stream {name} exists with --class {} --shards {}, and cannot get another class or fewer shards; give these flags to use it as it is, or choose another name",
                text(&json!(existing.class)),
                existing.shards
            )));
        }
        let in_force = json!(existing.with_ages_in_force());
        let mut differing = Vec::new();
        for field in STREAM_FIELDS {
            let Some(flag) = field.flag else { continue };
            let wanted = self.value_of(flag);
            let found = field.read(&in_force);
            // A missing --sync-interval asks for a sync before each ack.
            let takes_any = wanted.is_null() && field.scope != Scope::PeriodicSync;
            if takes_any || wanted == found {
                continue;
            }
            if !field.can_change {
                let held = if found == false || found.is_null() {
                    format!("without {flag}")
                } else {
                    format!("with {}", argument(flag, field.kind, &found))
                };
                return Err(Failure::permanent(format!(
                    "the stream {name} exists {held}, which cannot change; choose another name"
                )));
            }
            differing.push(argument(flag, field.kind, &wanted));
        }
        if differing.is_empty() {
            return Ok(());
        }
        let flags = differing.join(" ");
        Err(Failure::permanent(format!(
            "the stream {name} exists, but not with {flags}; to change it, run `{}`",
            command_for(&flags)
        )))
    }

    /// The value of a flag, or null if it was not given. clap and serde both name a flag after its field in this struct.
    fn value_of(&self, flag: &str) -> Value {
        let name = flag.trim_start_matches("--").replace('-', "_");
        let mut flags = json!(self);
        // The JSON leaves out `compacted: false`, but a missing --compacted asks for a stream that is not compacted.
        flags["compacted"] = json!(self.compacted);
        let policy = &flags["policies"][&name];
        flags.get(&name).unwrap_or(policy).clone()
    }
}

/// A flag with its value, as it is written on a command line.
fn argument(flag: &str, kind: Kind, value: &Value) -> String {
    if kind == Kind::Section {
        return flag.to_owned();
    }
    let separator = if kind == Kind::Switch { '=' } else { ' ' };
    format!("{flag}{separator}{}", values::exact(kind, value))
}

pub(super) fn class() -> impl TypedValueParser<Value = StreamClass> {
    one_of(["memory", "durable", "quorum"])
}

fn partitioner() -> impl TypedValueParser<Value = Partitioner> {
    one_of(["felix", "kafka"])
}

pub(super) fn compression() -> impl TypedValueParser<Value = Compression> {
    one_of([
        PossibleValue::new("zstd").alias("zstandard"),
        PossibleValue::new("lz4"),
        PossibleValue::new("none").aliases(["off", "false", "uncompressed"]),
    ])
}

#[cfg(test)]
mod tests {
    use clap::Command;
    use felix_fields::Field;

    use super::*;
    use crate::command::UpdateStream;

    /// A spec in which no field that has a flag has its default.
    fn example() -> StreamSpec {
        let example = include_str!("../../../../shared/fields/every-field.json");
        StreamSpec {
            access: None,
            team: None,
            ..serde_json::from_str(example).unwrap()
        }
    }

    /// The example as it would be without its fields that can change.
    fn before_update() -> StreamSpec {
        let mut spec = json!({});
        for field in STREAM_FIELDS.iter().filter(|field| !field.can_change) {
            field.write(&mut spec, field.read(&json!(example())));
        }
        serde_json::from_value(spec).unwrap()
    }

    /// The flags that give these fields the values of the example.
    fn flags(is_chosen: fn(&Field) -> bool) -> String {
        let spec = json!(example());
        let chosen = STREAM_FIELDS.iter().filter(|field| is_chosen(field));
        let arguments =
            chosen.filter_map(|field| Some(argument(field.flag?, field.kind, &field.read(&spec))));
        Vec::from_iter(arguments).join(" ")
    }

    fn parse<T: Args>(line: &str) -> T {
        let command = T::augment_args(Command::new("felix").no_binary_name(true));
        T::from_arg_matches(&command.try_get_matches_from(line.split(' ')).unwrap()).unwrap()
    }

    #[test]
    fn create_has_every_flag_of_the_table_and_compares_it_with_an_existing_stream() {
        let settings: Settings = parse(&flags(|_| true));
        assert_eq!(settings.spec(), example());
        assert!(settings.check_existing("a", &example(), str::to_owned).is_ok());
        let refused = settings.check_existing("a", &before_update(), str::to_owned);
        let message = refused.unwrap_err().message;
        let remedy = format!("run `{}`", flags(|field| field.can_change));
        assert!(message.ends_with(&remedy), "{message}");
    }

    #[test]
    fn a_stream_that_syncs_otherwise_is_not_taken_for_the_wanted_one() {
        let synced: Settings = parse("--class durable");
        let periodic: Settings = parse("--class durable --sync-interval 1s");
        for (wanted, existing, expected) in [
            (&synced, &periodic, "exists with --sync-interval 1s,"),
            (&periodic, &synced, "exists without --sync-interval,"),
        ] {
            let refused = wanted.check_existing("a", &existing.spec(), str::to_owned);
            let message = refused.unwrap_err().message;
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn a_codec_is_read_as_people_write_it() {
        for (word, expected) in [
            ("LZ4", Compression::Lz4),
            ("Zstandard", Compression::Zstd),
            ("\tzstd\r", Compression::Zstd),
            ("OFF", Compression::None),
        ] {
            let settings: Settings = parse(&format!("--compression {word}"));
            assert_eq!(settings.compression, Some(expected), "{word:?}");
        }
    }

    #[test]
    fn update_has_the_flag_of_every_field_that_can_change() {
        let update: UpdateStream = parse(&format!("a {}", flags(|field| field.can_change)));
        assert_eq!(update.apply(&before_update()).ok(), Some(example()));
    }
}
