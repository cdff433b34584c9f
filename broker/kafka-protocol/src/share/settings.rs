//! The settings of a share group: which values they take, and what they mean. The catalogue keeps them as clients have written them.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use felix_wire::{Nanos, Start, StreamName};

use super::Rules;
use crate::{
    ErrorCode, Refusal,
    messages::describe_configs::{Config, Source},
    topic_settings::{Changes, Operation},
};

/// The names and values of the settings that were set.
pub type Declared = BTreeMap<String, String>;

const START: &str = "share.auto.offset.reset";
const LOCK: &str = "share.record.lock.duration.ms";
const LIMIT: &str = "share.delivery.count.limit";
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";
const COPIES: &str = "errors.deadletterqueue.copy.record.enable";

const DEFAULT_LOCK_MS: u32 = 30_000;
const LOCK_MS: RangeInclusive<u32> = 1000..=3_600_000;
const LIMITS: RangeInclusive<u32> = 2..=1000;
/// Stands for attempts without an end. Kafka's tools take the limit for a positive `int`, and some write back what they have read.
const NO_LIMIT: u32 = i32::MAX.unsigned_abs();

/// Kafka's other settings of share groups, each with the value that Felix behaves like. They are remembered, and have no effect.
const IGNORED: [(&str, &str); 8] = [
    (COPIES, "true"),
    ("share.assignment.interval.ms", "0"),
    ("share.assignor.offload.enable", "false"),
    ("share.heartbeat.interval.ms", "5000"),
    ("share.isolation.level", "read_committed"),
    ("share.partition.max.record.locks", "10000"),
    ("share.renew.acknowledge.enable", "true"),
    ("share.session.timeout.ms", "45000"),
];
/// The longest value, apart from a topic's name.
const MAX_VALUE_BYTES: usize = 64;

/// What the settings of a group say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// `None` unless it was set.
    reset: Option<Reset>,
    lock_ms: u32,
    /// The stream for dead letters.
    pub dead_letters: Option<StreamName>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reset {
    Latest,
    Earliest,
    Back(Duration),
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            reset: None,
            lock_ms: DEFAULT_LOCK_MS,
            dead_letters: None,
        }
    }
}

impl Settings {
    /// A value that only a later release understands counts as not set.
    pub fn read(declared: &Declared) -> Self {
        let mut settings = Self::default();
        for (name, value) in declared {
            settings.set(name, value).ok();
        }
        settings
    }

    /// Where a new group begins.
    pub fn start(&self, now: Nanos) -> Start {
        match self.reset.unwrap_or(Reset::Latest) {
            Reset::Latest => Start::Latest,
            Reset::Earliest => Start::Earliest,
            Reset::Back(age) => {
                let nanos = u64::try_from(age.as_nanos()).unwrap_or(u64::MAX);
                Start::Time(Nanos(now.0.saturating_sub(nanos)))
            }
        }
    }

    /// Whether somebody has chosen [`Self::start`].
    pub const fn has_start(&self) -> bool {
        self.reset.is_some()
    }

    /// The duration of a lock.
    pub const fn lock_ms(&self) -> i32 {
        self.lock_ms.cast_signed()
    }

    /// What the settings mean for a partition. The catalogue knows which `attempts` hold for the group on its stream.
    pub fn rules(&self, attempts: Option<u32>) -> Rules {
        Rules {
            lock: Duration::from_millis(self.lock_ms.into()),
            attempts: attempts.filter(|limit| *limit != NO_LIMIT),
        }
    }

    /// The error says what the value has to be.
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        if name != DEAD_LETTERS && value.len() > MAX_VALUE_BYTES {
            return Err(format!("must have at most {MAX_VALUE_BYTES} bytes"));
        }
        match name {
            START => {
                let remedy = "must be latest, earliest, or by_duration: with a duration such as PT1H";
                self.reset = Some(parse_reset(value).ok_or(remedy)?);
            }
            LOCK => self.lock_ms = parse_number(value, &LOCK_MS)?,
            LIMIT if value.parse() == Ok(NO_LIMIT) => {}
            LIMIT => parse_number(value, &LIMITS).map(drop)?,
            DEAD_LETTERS if value.is_empty() => self.dead_letters = None,
            DEAD_LETTERS => {
                self.dead_letters = Some(StreamName::new(value).map_err(|error| error.to_string())?)
            }
            COPIES if !value.eq_ignore_ascii_case("true") => {
                return Err("must be true, because a dead letter always has the whole record".to_owned());
            }
            _ if IGNORED.iter().any(|(known, _)| *known == name) => {}
            _ => return Err("is no setting of a share group, and other groups have none".to_owned()),
        }
        Ok(())
    }
}

/// The settings after these changes.
pub fn changed(mut declared: Declared, changes: &Changes) -> Result<Declared, Refusal> {
    for (name, operation) in changes {
        let invalid = |remedy| Refusal::new(ErrorCode::InvalidConfig, format!("{name}: {remedy}"));
        match operation {
            Operation::Set(value) => {
                Settings::default().set(name, value.trim()).map_err(invalid)?;
                declared.insert(name.clone(), value.trim().to_owned());
            }
            Operation::Delete => {
                declared.remove(name);
            }
            Operation::Append(_) | Operation::Subtract(_) | Operation::Invalid => {
                return Err(invalid("can only be set or deleted".to_owned()));
            }
        }
    }
    Ok(declared)
}

/// The limit and the dead-letter stream, as far as these checked changes have them. The inner `None` is the default.
pub fn failure_changes(changes: &Changes) -> (Option<Option<u32>>, Option<Option<String>>) {
    let last = |wanted: &str| {
        let (_, operation) = changes.iter().rfind(|(name, _)| name == wanted)?;
        let Operation::Set(value) = operation else {
            return Some(None);
        };
        Some(Some(value.trim().to_owned()).filter(|value| !value.is_empty()))
    };
    let limit = last(LIMIT).map(|value| value?.parse().ok());
    (limit, last(DEAD_LETTERS))
}

/// Replaces what was `declared` by the stored settings of a group, which hold in its place. `start` is `earliest` or `latest`.
pub fn overrule(declared: &mut Declared, start: Option<&str>, attempts: Option<u32>, topic: Option<&str>) {
    declared.extend(start.map(|start| (START.to_owned(), start.to_owned())));
    declared.insert(LIMIT.to_owned(), attempts.unwrap_or(NO_LIMIT).to_string());
    declared.insert(DEAD_LETTERS.to_owned(), topic.unwrap_or_default().to_owned());
}

/// All settings for DescribeConfigs, sorted by name. `attempts` hold for the group.
pub fn describe(declared: &Declared, attempts: Option<u32>) -> Vec<Config> {
    let limit = attempts.unwrap_or(NO_LIMIT);
    let effective = [
        (START, "latest".to_owned()),
        (LOCK, DEFAULT_LOCK_MS.to_string()),
        (LIMIT, limit.to_string()),
        (DEAD_LETTERS, String::new()),
    ];
    let ignored = IGNORED.map(|(name, value)| (name, value.to_owned()));
    let mut configs = Vec::new();
    for (name, default) in effective.into_iter().chain(ignored) {
        let (value, source) = match declared.get(name) {
            Some(value) => (value.clone(), Source::Group),
            None => (default, Source::Default),
        };
        configs.push(Config {
            name: name.into(),
            value,
            source,
            is_read_only: false,
        });
    }
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    configs
}

fn parse_number(value: &str, allowed: &RangeInclusive<u32>) -> Result<u32, String> {
    let number = value.parse().ok().filter(|number| allowed.contains(number));
    number.ok_or_else(|| format!("must be a number from {} to {}", allowed.start(), allowed.end()))
}

fn parse_reset(value: &str) -> Option<Reset> {
    match value {
        "latest" => Some(Reset::Latest),
        "earliest" => Some(Reset::Earliest),
        _ => parse_duration(&value.strip_prefix("by_duration:")?.to_ascii_uppercase()).map(Reset::Back),
    }
}

/// A duration of ISO 8601 in days, hours, minutes and seconds, such as `P1DT12H`.
///
/// The catalogue stores the text, so this grammar is a stored format. jiff has another one: it refuses `P1.5D`, and takes `P1W`, which
/// the last release would read as `latest`.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text
        .strip_prefix('P')
        .filter(|rest| rest.ends_with(['D', 'H', 'M', 'S']))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let days = sum_of_units(date, &[('D', 86_400)])?;
    days.checked_add(sum_of_units(time, &[('H', 3600), ('M', 60), ('S', 1)])?)
}

/// Each unit is a letter with its seconds. They are optional, and come in their order.
fn sum_of_units(mut text: &str, units: &[(char, u32)]) -> Option<Duration> {
    let mut sum = Duration::ZERO;
    for (letter, seconds) in units {
        if let Some((number, rest)) = text.split_once(*letter) {
            let count = Duration::try_from_secs_f64(number.parse().ok()?).ok()?;
            sum = sum.checked_add(count.checked_mul(*seconds)?)?;
            text = rest;
        }
    }
    text.is_empty().then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> Result<Settings, Refusal> {
        let changes = vec![(name.to_owned(), Operation::Set(value.to_owned()))];
        changed(Declared::new(), &changes).map(|declared| Settings::read(&declared))
    }

    #[test]
    fn the_described_limit_is_in_effect_and_can_be_written_back() {
        for attempts in [None, Some(5)] {
            let described = describe(&Declared::new(), attempts);
            let limit = described.iter().find(|config| config.name == LIMIT).unwrap();
            let changes = vec![(LIMIT.to_owned(), Operation::Set(limit.value.clone()))];
            let written = Settings::read(&changed(Declared::new(), &changes).unwrap());
            let (limit, topic) = failure_changes(&changes);
            assert_eq!((written.rules(limit.unwrap()).attempts, topic), (attempts, None));
        }
    }

    #[test]
    fn a_duration_counts_back_from_now() {
        let start = with(START, "by_duration:P1DT1M0.5S")
            .unwrap()
            .start(Nanos(90_000_000_000_000));
        assert_eq!(start, Start::Time(Nanos(3_539_500_000_000)));
    }

    #[test]
    fn a_stored_duration_may_have_a_fraction_in_any_unit() {
        for (text, seconds) in [("P1.5D", 129_600), ("pt1.5h30m", 7200)] {
            let stored = Declared::from([(START.to_owned(), format!("by_duration:{text}"))]);
            assert_eq!(
                Settings::read(&stored).reset,
                Some(Reset::Back(Duration::from_secs(seconds)))
            );
        }
    }

    #[test]
    fn a_refusal_names_the_setting() {
        for (name, value) in [
            (START, "none"),
            (START, "by_duration:P"),
            (START, "by_duration:PT-1H"),
            (START, "by_duration:P1H"),
            (START, "by_duration:P1W"),
            (LOCK, "999"),
            (LIMIT, "1"),
            (DEAD_LETTERS, "a b"),
            (COPIES, "false"),
            ("consumer.session.timeout.ms", "45000"),
        ] {
            let refusal = with(name, value).unwrap_err();
            assert!(refusal.message.starts_with(name), "{value}: {refusal}");
        }
        assert_eq!(
            with("share.isolation.level", "read_uncommitted"),
            Ok(Settings::default())
        );
    }
}
