//! The table of Kafka's topic settings: which values each takes, and what Felix does with it.

use super::{StreamFacts, invalid, printable};
use crate::Refusal;
use Form::{Any, Number, Policy, Ratio, Word};
use Treatment::{Class, Honoured, Ignored, Only, Remembered, Replicas};

pub(super) const POLICY: &str = "cleanup.policy";
pub(super) const RETENTION_MS: &str = "retention.ms";
pub(super) const RETENTION_BYTES: &str = "retention.bytes";
pub(super) const DELETION_MS: &str = "delete.retention.ms";
pub(super) const MIN_LAG_MS: &str = "min.compaction.lag.ms";
pub(super) const MAX_LAG_MS: &str = "max.compaction.lag.ms";
pub(super) const MESSAGE_BYTES: &str = "max.message.bytes";
pub(super) const COMPRESSION: &str = "compression.type";

pub(super) const COMPACT: &str = "compact";
pub(super) const DELETE: &str = "delete";
pub(super) const COMPACT_AND_DELETE: &str = "compact,delete";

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
    /// It decides what the stream takes or keeps.
    Honoured,
    /// It only tunes Kafka's files. It is described as it was given, so that tools see no drift and a mirror gets it back.
    Remembered,
    /// Felix does at least as much, or has no need for it. It is not stored, because its value would not be true of Felix.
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
    }
}

const SETTINGS: &[Setting] = &[
    row(POLICY, Policy, Honoured),
    row(RETENTION_MS, Number(-1), Honoured),
    row(RETENTION_BYTES, Number(i64::MIN), Honoured),
    row(DELETION_MS, Number(0), Honoured),
    row(MIN_LAG_MS, Number(0), Honoured),
    row(MAX_LAG_MS, Number(1), Honoured),
    // Topics often allow far more than the brokers take. A refusal would stop MirrorMaker for all topics, while a record that is
    // too large is refused anyway, and its producer is told.
    row(MESSAGE_BYTES, Number(0), Honoured),
    row("file.delete.delay.ms", Number(0), Remembered),
    row("flush.messages", Number(1), Remembered),
    row("flush.ms", Number(0), Remembered),
    row("index.interval.bytes", Number(0), Remembered),
    row("min.cleanable.dirty.ratio", Ratio, Remembered),
    row("preallocate", SWITCH, Remembered),
    row("segment.bytes", Number(14), Remembered),
    row("segment.index.bytes", Number(4), Remembered),
    row("segment.jitter.ms", Number(0), Remembered),
    row("segment.ms", Number(1), Remembered),
    // It sets a field of the stream; see `compression_after`. Felix never compresses a batch anew, so a codec would not be true.
    row(COMPRESSION, CODECS, Ignored),
    row("compression.gzip.level", Number(-1), Ignored),
    row("compression.lz4.level", Number(1), Ignored),
    row("compression.zstd.level", Number(i64::MIN), Ignored),
    row("errors.deadletterqueue.group.enable", SWITCH, Ignored),
    row("follower.replication.throttled.replicas", Any, Ignored),
    row("internal.segment.bytes", Number(1), Ignored),
    row("leader.replication.throttled.replicas", Any, Ignored),
    row("local.retention.bytes", Number(-2), Ignored),
    row("local.retention.ms", Number(-2), Ignored),
    row("max.decompressed.message.bytes", Number(-1), Ignored),
    row("message.downconversion.enable", SWITCH, Ignored),
    row("message.format.version", Any, Ignored),
    // These protect Kafka's retention, which goes by the records' timestamps. Felix's goes by the time of the append.
    row("message.timestamp.after.max.ms", Number(0), Ignored),
    row("message.timestamp.before.max.ms", Number(0), Ignored),
    row("message.timestamp.difference.max.ms", Number(0), Ignored),
    row("remote.", Any, Ignored),
    row("unclean.leader.election.enable", SWITCH, Ignored),
    row("min.insync.replicas", Number(1), Replicas),
    row(
        "message.timestamp.type",
        Word(&["CreateTime", "LogAppendTime"]),
        Only(
            "CreateTime",
            "Felix keeps the timestamp that the producer has set",
        ),
    ),
    row("confluent.key.schema.validation", SWITCH, NO_SCHEMAS),
    row("confluent.value.schema.validation", SWITCH, NO_SCHEMAS),
    row("confluent.", Any, Ignored),
    // DescribeConfigs reports these two, so they may come back.
    row("felix.class", Word(CLASSES), Class),
    row("felix.partitioner", Word(&["felix", "kafka"]), Ignored),
];

impl Setting {
    /// The first row for a name, which may have capitals and spaces around it.
    pub(super) fn find(name: &str) -> Option<&'static Self> {
        let name = name.trim().to_ascii_lowercase();
        SETTINGS
            .iter()
            .find(|row| name == row.name || (row.name.ends_with('.') && name.starts_with(row.name)))
    }

    pub(super) const fn may_be_a_list(&self) -> bool {
        matches!(self.form, Any)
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
            Honoured | Remembered | Ignored | Only(..) | Replicas | Class => return Ok(()),
        };
        Err(invalid(format!("{}={value} is refused: {why}", self.name)))
    }
}

/// Java prints a list in brackets, and people paste that.
fn parse_policy(value: &str) -> Option<String> {
    let list = value.trim_matches(['[', ']']).to_ascii_lowercase();
    let items = Vec::from_iter(list.split(',').map(str::trim).filter(|item| !item.is_empty()));
    let known = [COMPACT, DELETE];
    let present = Vec::from_iter(known.into_iter().filter(|item| items.contains(item)));
    let is_valid = items.iter().all(|item| known.contains(item));
    is_valid.then(|| present.join(","))
}
