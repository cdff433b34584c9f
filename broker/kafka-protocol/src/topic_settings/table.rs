//! The table of Kafka's topic settings: which values each takes, its default, and what Felix does with it.

use std::collections::BTreeSet;

use super::{Declared, MAX_DECLARED_BYTES, MIN_RETENTION_BYTES, StreamFacts, invalid, printable};
use crate::Refusal;
use Form::{Any, Number, Policy, Ratio, Word};
use Treatment::{Class, Honoured, Ignored, Only, Replicas, Tuning};

pub(super) const POLICY: &str = "cleanup.policy";
pub(super) const RETENTION_MS: &str = "retention.ms";
pub(super) const RETENTION_BYTES: &str = "retention.bytes";
pub(super) const DELETION_MS: &str = "delete.retention.ms";
pub(super) const MIN_LAG_MS: &str = "min.compaction.lag.ms";
pub(super) const MAX_LAG_MS: &str = "max.compaction.lag.ms";
pub(super) const MESSAGE_BYTES: &str = "max.message.bytes";
pub(super) const MAX_BYTES: &str = "felix.max.bytes";
pub(super) const COMPRESSION: &str = "compression.type";

pub(super) const COMPACT: &str = "compact";
pub(super) const DELETE: &str = "delete";
pub(super) const COMPACT_AND_DELETE: &str = "compact,delete";

/// Kafka does not allow -1 for "unlimited" in most settings.
const UNLIMITED: &str = "9223372036854775807";
/// From the weakest promise to the strongest.
const CLASSES: &[&str] = &["memory", "durable", "quorum"];
const SWITCH: Form = Word(&["true", "false"]);
const CODECS: Form = Word(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]);
const NO_SCHEMAS: Treatment = Only("false", "Felix does not check records against schemas");

/// One row of the table.
pub(super) struct Setting {
    /// A name that ends in a dot stands for all further names that begin with it.
    pub(super) name: &'static str,
    form: Form,
    pub(super) treatment: Treatment,
    /// The default, unless it depends on the stream. It is Kafka's if Felix has nothing that compares.
    pub(super) default: Option<&'static str>,
    /// The name of the default among a broker's settings.
    pub(super) broker_name: Option<&'static str>,
}

#[derive(Clone, Copy)]
enum Form {
    /// A whole number from this one on.
    Number(i64),
    /// A number from 0 to 1.
    Ratio,
    Word(&'static [&'static str]),
    /// A list of `compact` and `delete`.
    Policy,
    Any,
}

/// What Felix does with a setting.
#[derive(Clone, Copy)]
pub(super) enum Treatment {
    /// It decides what the stream takes, keeps or delivers.
    Honoured,
    /// It only tunes Kafka's files.
    Tuning,
    /// Felix does at least as much, or has no need for it.
    Ignored,
    /// Any other value than this one is refused, for this reason.
    Only(&'static str, &'static str),
    /// It is refused above [`StreamFacts::replicas_per_ack`].
    Replicas,
    /// It is refused if it promises more than [`StreamFacts::class`].
    Class,
}

const fn row(name: &'static str, form: Form, treatment: Treatment) -> Setting {
    Setting {
        name,
        form,
        treatment,
        default: None,
        broker_name: None,
    }
}

pub(super) const SETTINGS: &[Setting] = &[
    row(POLICY, Policy, Honoured)
        .by_default(DELETE)
        .in_broker("log.cleanup.policy"),
    row(RETENTION_MS, Number(-1), Honoured).in_broker("log.retention.ms"),
    row(RETENTION_BYTES, Number(i64::MIN), Honoured)
        .by_default("-1")
        .in_broker("log.retention.bytes"),
    row(DELETION_MS, Number(0), Honoured)
        .by_default(UNLIMITED)
        .in_broker("log.cleaner.delete.retention.ms"),
    row(MIN_LAG_MS, Number(0), Honoured)
        .by_default("0")
        .in_broker("log.cleaner.min.compaction.lag.ms"),
    row(MAX_LAG_MS, Number(1), Honoured)
        .by_default(UNLIMITED)
        .in_broker("log.cleaner.max.compaction.lag.ms"),
    // Topics often allow far more than the brokers take. A refusal would stop MirrorMaker for all topics, while a record that is
    // too large is refused anyway, and its producer is told.
    row(MESSAGE_BYTES, Number(0), Honoured)
        .by_default("1048588")
        .in_broker("message.max.bytes"),
    row("file.delete.delay.ms", Number(0), Tuning)
        .by_default("60000")
        .in_broker("log.segment.delete.delay.ms"),
    row("flush.messages", Number(1), Tuning)
        .by_default(UNLIMITED)
        .in_broker("log.flush.interval.messages"),
    row("flush.ms", Number(0), Tuning)
        .by_default(UNLIMITED)
        .in_broker("log.flush.interval.ms"),
    row("index.interval.bytes", Number(0), Tuning)
        .by_default("4096")
        .in_broker("log.index.interval.bytes"),
    row("min.cleanable.dirty.ratio", Ratio, Tuning)
        .by_default("0.5")
        .in_broker("log.cleaner.min.cleanable.ratio"),
    row("preallocate", SWITCH, Tuning)
        .by_default("false")
        .in_broker("log.preallocate"),
    row("segment.bytes", Number(14), Tuning)
        .by_default("67108864")
        .in_broker("log.segment.bytes"),
    row("segment.index.bytes", Number(4), Tuning)
        .by_default("10485760")
        .in_broker("log.index.size.max.bytes"),
    row("segment.jitter.ms", Number(0), Tuning)
        .by_default("0")
        .in_broker("log.roll.jitter.ms"),
    row("segment.ms", Number(1), Tuning)
        .by_default("604800000")
        .in_broker("log.roll.ms"),
    // See `compression_after` and `only_codec`.
    row(COMPRESSION, CODECS, Honoured)
        .by_default("producer")
        .in_broker("compression.type"),
    row("compression.gzip.level", Number(-1), Ignored).by_default("-1"),
    row("compression.lz4.level", Number(1), Ignored).by_default("9"),
    row("compression.zstd.level", Number(i64::MIN), Ignored).by_default("3"),
    row("errors.deadletterqueue.group.enable", SWITCH, Ignored).by_default("false"),
    row("follower.replication.throttled.replicas", Any, Ignored).by_default(""),
    row("internal.segment.bytes", Number(1), Ignored),
    row("leader.replication.throttled.replicas", Any, Ignored).by_default(""),
    row("local.retention.bytes", Number(-2), Ignored).by_default("-2"),
    row("local.retention.ms", Number(-2), Ignored).by_default("-2"),
    row("max.decompressed.message.bytes", Number(-1), Ignored),
    row("message.downconversion.enable", SWITCH, Ignored).by_default("false"),
    row("message.format.version", Any, Ignored)
        .by_default("3.0-IV1")
        .in_broker("log.message.format.version"),
    // These protect Kafka's retention, which goes by the records' timestamps. Felix's goes by the time of the append.
    row("message.timestamp.after.max.ms", Number(0), Ignored)
        .by_default(UNLIMITED)
        .in_broker("log.message.timestamp.after.max.ms"),
    row("message.timestamp.before.max.ms", Number(0), Ignored)
        .by_default(UNLIMITED)
        .in_broker("log.message.timestamp.before.max.ms"),
    row("message.timestamp.difference.max.ms", Number(0), Ignored).by_default(UNLIMITED),
    row("remote.copy.lag.bytes", Any, Ignored).by_default("-1"),
    row("remote.copy.lag.ms", Any, Ignored).by_default("0"),
    row("remote.log.copy.disable", Any, Ignored).by_default("false"),
    row("remote.log.delete.on.disable", Any, Ignored).by_default("false"),
    row("remote.storage.enable", Any, Ignored).by_default("false"),
    row("remote.", Any, Ignored),
    row("unclean.leader.election.enable", SWITCH, Ignored)
        .by_default("false")
        .in_broker("unclean.leader.election.enable"),
    row("min.insync.replicas", Number(1), Replicas).in_broker("min.insync.replicas"),
    row(
        "message.timestamp.type",
        Word(&["CreateTime", "LogAppendTime"]),
        Only(
            "CreateTime",
            "Felix keeps the timestamp that the producer has set",
        ),
    )
    .by_default("CreateTime")
    .in_broker("log.message.timestamp.type"),
    row("confluent.key.schema.validation", SWITCH, NO_SCHEMAS),
    row("confluent.value.schema.validation", SWITCH, NO_SCHEMAS),
    row("confluent.", Any, Ignored),
    row(MAX_BYTES, Number(MIN_RETENTION_BYTES as i64), Honoured),
    // DescribeConfigs reports these two, so they may come back.
    row("felix.class", Word(CLASSES), Class),
    row("felix.partitioner", Word(&["felix", "kafka"]), Ignored),
];

impl Setting {
    const fn by_default(mut self, value: &'static str) -> Self {
        self.default = Some(value);
        self
    }

    const fn in_broker(mut self, name: &'static str) -> Self {
        self.broker_name = Some(name);
        self
    }

    /// The first row for a name, which may have capitals and spaces around it.
    pub(super) fn find(name: &str) -> Option<&'static Self> {
        let name = name.trim().to_ascii_lowercase();
        SETTINGS
            .iter()
            .find(|row| name == row.name || (row.name.ends_with('.') && name.starts_with(row.name)))
    }

    pub(super) const fn is_list(&self) -> bool {
        matches!(self.form, Policy | Any)
    }

    /// The value in its one spelling.
    pub(super) fn parse(&self, value: &str) -> Result<String, Refusal> {
        let value = value.trim();
        let (parsed, expected) = match self.form {
            Number(least) => {
                let number = value.parse::<i64>().ok().filter(|number| *number >= least);
                let expected = match least {
                    i64::MIN => "a whole number".to_owned(),
                    _ => format!("a whole number of at least {least}"),
                };
                (number.map(|number| number.to_string()), expected)
            }
            Ratio => {
                let ratio = value.parse::<f64>().ok();
                let ratio = ratio.filter(|ratio| (0.0..=1.0).contains(ratio));
                // This notation has an exponent for tiny numbers, so it stays short.
                let text = ratio.map(|ratio| format!("{ratio:?}"));
                (text, "a number from 0 to 1".to_owned())
            }
            Word(words) => {
                let word = words.iter().find(|word| word.eq_ignore_ascii_case(value));
                let expected = format!("one of {}", words.join(", "));
                (word.map(|word| (*word).to_owned()), expected)
            }
            Policy => (parse_policy(value), "compact, delete, or both".to_owned()),
            Any => return Ok(String::new()),
        };
        parsed.ok_or_else(|| {
            invalid(format!(
                "{} must be {expected}, and is `{}`",
                self.name,
                printable(value)
            ))
        })
    }

    /// Refuses a parsed value that promises something which the stream would not keep.
    pub(super) fn check_promise(&self, value: &str, facts: &StreamFacts) -> Result<(), Refusal> {
        let exceeds = |most: i64| value.parse::<i64>().is_ok_and(|asked| asked > most);
        let rank = |class: &str| CLASSES.iter().position(|known| *known == class);
        let class = facts.class;
        let why = match self.treatment {
            Only(only, why) if value != only => format!("{why}; use {only}"),
            Replicas if exceeds(facts.replicas_per_ack) => format!(
                "an ack of a {class} stream stands for {} of its replicas; lower the value. With three brokers, the replication factor 3 allows 2",
                facts.replicas_per_ack
            ),
            Class if rank(value) > rank(class) => {
                format!("the replication factor makes this a {class} stream; leave the setting out")
            }
            Honoured | Tuning | Ignored | Only(..) | Replicas | Class => return Ok(()),
        };
        Err(invalid(format!("{}={value} is refused: {why}", self.name)))
    }
}

/// The value of a declared setting in its one spelling.
pub(super) fn parsed(declared: &Declared, name: &str) -> Option<String> {
    let value = declared.get(name)?;
    Setting::find(name)?.parse(value).ok()
}

/// Java prints a list in brackets, and people paste that.
pub(super) fn list_items(list: &str) -> BTreeSet<String> {
    let items = list.trim().trim_matches(['[', ']']).split(',').map(str::trim);
    items
        .filter(|item| !item.is_empty())
        .take(MAX_DECLARED_BYTES)
        .map(str::to_ascii_lowercase)
        .collect()
}

fn parse_policy(value: &str) -> Option<String> {
    let items = list_items(value);
    let is_valid = items.iter().all(|item| item == COMPACT || item == DELETE);
    is_valid.then(|| Vec::from_iter(items).join(","))
}
