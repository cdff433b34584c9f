//! `spec.retention` of a FelixStream, the maximum age and size of its log, and `spec.deletionRetention`.

use std::time::Duration;

use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::{
    duration::parse,
    quantity::{byte_count_schema, optional_byte_count},
};

/// The lowest limit of a log's size.
pub(crate) const MIN_BYTES: i64 = 1 << 20;
/// The highest limit of a log's size.
pub(crate) const MAX_BYTES: i64 = 1 << 50;
/// The grammar of an age, as the API server checks it.
const AGE_PATTERN: &str = "^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$";
/// The units of an age, each with its seconds.
const AGE_UNITS: [(char, u64); 4] = [('d', 86_400), ('h', 3600), ('m', 60), ('s', 1)];
/// The minimum age that brokers accept.
const MIN_AGE_SECONDS: u64 = 60;
/// The maximum age that is written as a number: 100 years.
const MAX_AGE_SECONDS: u64 = 36_500 * 86_400;
/// The word for no limit.
const FOREVER: &str = "forever";
/// The age that brokers take for no limit.
const FOREVER_SECONDS: u64 = 36_600 * 86_400;

/// The limits beyond which the oldest records of a durable stream are deleted.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionSpec {
    /// How long records are kept: forever, or from 1m to 36500d in d, h, m and s, such as 7d or 1h30m. Without this field, they
    /// are kept for 7 days, and beyond that until each group and named subscription has finished them, apart from Kafka's consumer
    /// groups; a stream that has a longer retention keeps it. In a compacted stream, the age applies only to replaced values, and is 1h by default. With forever, such a
    /// stream keeps every replaced value; its latest values stay without that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "age")]
    pub age: Option<String>,
    /// Bytes that each shard keeps on the volume, for example 10Gi; at least 1Mi. By default the FelixCluster's
    /// limits.defaultRetentionBytes when the stream was created. Without that, or with the age forever, there is no limit.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_byte_count"
    )]
    #[schemars(schema_with = "bytes")]
    pub bytes: Option<i64>,
}

impl RetentionSpec {
    /// The value of `age`. `None` if it is absent or invalid.
    pub fn max_age(&self) -> Option<Duration> {
        parse_age(self.age.as_deref()?)
    }

    /// A number of seconds as `age` takes it.
    pub fn format_age(mut seconds: u64) -> String {
        if seconds >= FOREVER_SECONDS {
            return FOREVER.to_owned();
        }
        let mut text = String::new();
        for (unit, size) in AGE_UNITS {
            if seconds >= size {
                text += &format!("{}{unit}", seconds / size);
                seconds %= size;
            }
        }
        text
    }
}

pub(crate) fn parse_age(text: &str) -> Option<Duration> {
    if text == FOREVER {
        return Some(Duration::from_secs(FOREVER_SECONDS));
    }
    parse(text, &AGE_UNITS)
}

fn age(_: &mut SchemaGenerator) -> Schema {
    let bounds = "at least 1m (one minute) and at most 36500d (100 years), or forever";
    age_schema("retention.age", MIN_AGE_SECONDS, bounds)
}

pub(crate) fn deletion_age(_: &mut SchemaGenerator) -> Schema {
    let bounds = "at least 1s and at most 36500d (100 years), or leave it out to keep deletions for ever";
    age_schema("deletionRetention", 1, bounds)
}

pub(crate) fn recovered_age(_: &mut SchemaGenerator) -> Schema {
    let bounds =
        "at least 1m (one minute) and at most 36500d (100 years), or leave it out for that of the backup";
    age_schema("recovery.retentionAge", MIN_AGE_SECONDS, bounds)
}

fn age_schema(field: &str, min_seconds: u64, bounds: &str) -> Schema {
    let is_age = format!("self.matches('{AGE_PATTERN}')");
    // CEL's own duration() knows no days.
    let seconds = AGE_UNITS
        .map(|(unit, seconds)| {
            format!("int('0' + self.find('[0-9]+{unit}').replace('{unit}', '')) * {seconds}")
        })
        .join(" + ");
    json_schema!({
        "type": "string",
        "maxLength": 40,
        "x-kubernetes-validations": [
            {
                "rule": format!("self == '{FOREVER}' || {is_age}"),
                "message": format!("{field}: write {FOREVER}, or whole days, hours, minutes and seconds in this order, for example 7d, 36h or 1h30m"),
            },
            {
                "rule": format!("!{is_age} || [{seconds}].all(s, s >= {min_seconds} && s <= {MAX_AGE_SECONDS})"),
                "message": format!("{field}: use {bounds}"),
            },
        ],
    })
}

pub(crate) fn bytes(_: &mut SchemaGenerator) -> Schema {
    byte_count_schema(MIN_BYTES, MAX_BYTES)
}
