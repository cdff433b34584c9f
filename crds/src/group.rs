//! The consumer groups that a FelixStream declares.

use std::time::Duration;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::duration;

/// A consumer group with its settings.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.maxAttempts) || has(self.deadLetters)").message(
    "maxAttempts would drop jobs after their last attempt: name a stream in deadLetters, or leave it out to retry for ever"
))]
pub struct GroupSpec {
    /// Name of the group: up to 63 letters, digits, `_`, `.` and `-`.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$')").message(
        "name: use ASCII letters, digits, '_', '.' and '-', and begin and end with a letter or a digit"
    ))]
    pub name: String,
    /// Where a new group begins. earliest (the default): at the oldest record. latest: at the first record after its declaration. A
    /// group that exists keeps its position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<GroupStart>,
    /// Whether each shard is given to one member at a time, which keeps the order of each key. false by default. It cannot change
    /// while the group exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered: Option<bool>,
    /// How often a job is attempted before it becomes a dead letter. It needs deadLetters, and is then 5 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub max_attempts: Option<i32>,
    /// How long a failed job waits for its next attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff: Option<BackoffSpec>,
    /// The stream that gets a job after its last attempt, by the name that clients use. A team can name only its own streams, such
    /// as NAMESPACE.NAME. Without it, jobs are retried for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._-]+$')").message(
        "deadLetters: write the name of a stream, with ASCII letters, digits, '_', '.' and '-'"
    ))]
    pub dead_letters: Option<String>,
}

/// Where a new group begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(description = "")]
pub enum GroupStart {
    /// At the oldest record.
    Earliest,
    /// At the first record after its declaration.
    Latest,
}

/// The delays between the attempts of a job.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackoffSpec {
    /// The delay after the first failure, from 100ms to 24h. 1s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "delay")]
    pub first: Option<String>,
    /// The delay doubles with each failure, up to this one. 1m by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "delay")]
    pub max: Option<String>,
}

impl BackoffSpec {
    /// The values of `first` and `max`. Each is `None` if it is absent or invalid.
    pub fn delays(&self) -> (Option<Duration>, Option<Duration>) {
        let parse = |text: &String| match text.strip_suffix("ms") {
            Some(number) => number.parse().ok().map(Duration::from_millis),
            None => duration::parse(text, &[('h', 3600), ('m', 60), ('s', 1)]),
        };
        (
            self.first.as_ref().and_then(parse),
            self.max.as_ref().and_then(parse),
        )
    }
}

fn delay(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "minLength": 1,
        "maxLength": 20,
        "x-kubernetes-validations": [{
            "rule": "self != '' && self.matches('^([0-9]{1,8}ms|([0-9]{1,2}h)?([0-9]{1,4}m)?([0-9]{1,5}s)?)$') \
                && duration(self) >= duration('100ms') && duration(self) <= duration('24h')",
            "message": "backoff: write a delay from 100ms to 24h, such as 500ms, 30s or 1h30m",
        }],
    })
}
