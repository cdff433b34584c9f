//! The settings of a consumer group: as they are given and stored, and as they hold.

use std::{fmt, ops::RangeInclusive};

use serde::{Deserialize, Serialize};

use crate::{ShareSettings, SpecError, catalogue::is_default};

/// The attempts of a group that has a dead-letter stream and names no number. It is Kafka's default too.
const DEFAULT_MAX_ATTEMPTS: u32 = 5;

const DEFAULT_BACKOFF_FIRST_MS: u32 = 1000;
const DEFAULT_BACKOFF_MAX_MS: u32 = 60_000;
/// From a tenth of a second, below which a failing job keeps a worker busy, to a day.
const BACKOFF_MS: RangeInclusive<u32> = 100..=86_400_000;

const KAFKA_LIMIT: &str = "share.delivery.count.limit";
const KAFKA_DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";
/// The limit by which Kafka's clients ask for attempts without an end.
pub(crate) const KAFKA_NO_LIMIT: u32 = i32::MAX.unsigned_abs();

/// Where a new group begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupStart {
    /// At the oldest record.
    #[default]
    Earliest,
    /// At the first record after its declaration.
    Latest,
    /// At this time, in nanoseconds since 1970.
    Time(u64),
}

/// The settings of a group, as they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct GroupSpec {
    /// It counts only where the group does not exist yet.
    #[serde(skip_serializing_if = "is_default")]
    pub start: GroupStart,
    /// Whether each shard is assigned to one member at a time. Cannot change.
    #[serde(skip_serializing_if = "is_default")]
    pub ordered: bool,
    /// After this many attempts, a job becomes a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
    /// The delay after a job's first failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_first_ms: Option<u32>,
    /// The delay doubles up to this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_max_ms: Option<u32>,
    /// The stream for dead letters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<String>,
}

impl GroupSpec {
    /// Checks every bound. Only the broker can check the dead-letter stream.
    ///
    /// # Errors
    /// The first field that is out of bounds.
    pub fn check(&self) -> Result<(), SpecError> {
        if self.max_attempts == Some(0) {
            return Err(SpecError::new("maxAttempts", "is 0, must be at least 1"));
        }
        if self.max_attempts.is_some() && self.dead_letters.is_none() {
            let message = "would drop jobs after their last attempt; name a stream in deadLetters, or leave it out to retry for ever";
            return Err(SpecError::new("maxAttempts", message));
        }
        for (field, delay) in [
            ("backoffFirstMs", self.backoff_first_ms),
            ("backoffMaxMs", self.backoff_max_ms),
        ] {
            if let Some(delay) = delay.filter(|delay| !BACKOFF_MS.contains(delay)) {
                let message = format!("is {delay} ms, must be 100 ms to 24 hours");
                return Err(SpecError::new(field, message));
            }
        }
        if let (Some(first), Some(max)) = (self.backoff_first_ms, self.backoff_max_ms)
            && max < first
        {
            let message = format!("is {max} ms, must be at least the first delay of {first} ms");
            return Err(SpecError::new("backoffMaxMs", message));
        }
        Ok(())
    }

    /// The settings with the defaults filled in. A default delay gives way to the other delay, if that was given.
    pub fn settings(&self, is_declared: bool) -> GroupSettings {
        let default_first = DEFAULT_BACKOFF_FIRST_MS.min(self.backoff_max_ms.unwrap_or(u32::MAX));
        let first = self.backoff_first_ms.unwrap_or(default_first);
        let default_max = DEFAULT_BACKOFF_MAX_MS.max(first);
        let default_attempts = self.dead_letters.is_some().then_some(DEFAULT_MAX_ATTEMPTS);
        GroupSettings {
            is_declared,
            is_ordered: self.ordered,
            start: self.start,
            max_attempts: self.max_attempts.or(default_attempts),
            backoff_first_ms: first,
            backoff_max_ms: self.backoff_max_ms.unwrap_or(default_max),
            dead_letters: self.dead_letters.clone(),
        }
    }
}

/// What holds for a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// Whether a FelixStream or a command has declared the group. If not, its first member decides about order and start.
    pub is_declared: bool,
    /// Whether it is declared as ordered.
    pub is_ordered: bool,
    /// Where it is declared to begin.
    pub start: GroupStart,
    /// `None` stands for attempts without an end. Only Kafka's settings can give a limit without a dead-letter stream.
    pub max_attempts: Option<u32>,
    /// The delay after a job's first failure.
    pub backoff_first_ms: u32,
    /// The delay doubles up to this one.
    pub backoff_max_ms: u32,
    /// The stream for dead letters. It may have been deleted.
    pub dead_letters: Option<String>,
}

impl Default for GroupSettings {
    fn default() -> Self {
        GroupSpec::default().settings(false)
    }
}

impl GroupSettings {
    /// What Kafka's settings of a group's name mean.
    pub fn of_share_group(settings: &ShareSettings) -> Self {
        let topic = settings.get(KAFKA_DEAD_LETTERS).filter(|topic| !topic.is_empty());
        let spec = GroupSpec {
            max_attempts: settings.get(KAFKA_LIMIT).and_then(|limit| limit.parse().ok()),
            dead_letters: topic.cloned(),
            ..GroupSpec::default()
        };
        let mut settings = spec.settings(false);
        settings.max_attempts.take_if(|limit| *limit == KAFKA_NO_LIMIT);
        settings
    }

    /// What becomes of a job that keeps failing, in words.
    pub fn failure_policy(&self) -> impl fmt::Display {
        fmt::from_fn(|f| match (self.max_attempts, &self.dead_letters) {
            (Some(attempts), Some(stream)) => write!(f, "maxAttempts {attempts} and deadLetters {stream}"),
            (Some(attempts), None) => write!(f, "maxAttempts {attempts} and no deadLetters"),
            (None, Some(stream)) => write!(f, "no maxAttempts and deadLetters {stream}"),
            (None, None) => f.write_str("no maxAttempts and no deadLetters"),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn spec(fields: Value) -> GroupSpec {
        from_value(fields).unwrap()
    }

    #[test]
    fn each_bound_of_a_group_names_its_field() {
        for (fields, field) in [
            (json!({"maxAttempts": 3}), "maxAttempts"),
            (json!({"maxAttempts": 0, "deadLetters": "dead"}), "maxAttempts"),
            (json!({"backoffFirstMs": 99}), "backoffFirstMs"),
            (json!({"backoffMaxMs": 86_400_001}), "backoffMaxMs"),
            (
                json!({"backoffFirstMs": 201, "backoffMaxMs": 200}),
                "backoffMaxMs",
            ),
        ] {
            assert_eq!(spec(fields).check().unwrap_err().field, field);
        }
    }

    #[test]
    fn a_default_delay_of_a_group_gives_way_to_a_given_one() {
        for (fields, expected) in [
            (json!({}), (1000, 60_000)),
            (json!({"backoffFirstMs": 90_000}), (90_000, 90_000)),
            (json!({"backoffMaxMs": 200}), (200, 200)),
        ] {
            let settings = spec(fields).settings(true);
            assert_eq!((settings.backoff_first_ms, settings.backoff_max_ms), expected);
        }
    }

    #[test]
    fn the_attempts_of_a_share_group_end_only_with_a_limit_or_dead_letters() {
        for (fields, expected) in [
            (json!({}), None),
            (json!({KAFKA_LIMIT: "3"}), Some(3)),
            (json!({KAFKA_DEAD_LETTERS: "dead"}), Some(5)),
            (json!({KAFKA_DEAD_LETTERS: ""}), None),
            (
                json!({KAFKA_DEAD_LETTERS: "dead", KAFKA_LIMIT: "2147483647"}),
                None,
            ),
        ] {
            let settings = GroupSettings::of_share_group(&from_value(fields).unwrap());
            assert_eq!(settings.max_attempts, expected);
        }
    }
}
