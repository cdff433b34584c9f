//! Which records a stream keeps for the settings of its topic. It never removes a record that Kafka would still have to keep.

use std::collections::BTreeMap;

use super::{
    Declared, invalid,
    table::{
        COMPACT, COMPACT_AND_DELETE, DELETE, DELETION_MS, MAX_LAG_MS, MIN_LAG_MS, POLICY, RETENTION_BYTES,
        RETENTION_MS, parsed,
    },
};
use crate::Refusal;

const DAY_SECONDS: u64 = 24 * 60 * 60;
/// The shortest retention of a stream. A topic that asks for less gets this.
pub const MIN_AGE_SECONDS: u64 = 60;
/// The longest retention of a stream, which stands for Kafka's -1.
pub const MAX_AGE_SECONDS: u64 = 36_600 * DAY_SECONDS;
/// The smallest limit on the size of a shard. A topic that asks for less gets this.
pub const MIN_RETENTION_BYTES: u64 = 1 << 20;
const DEFAULT_AGE_SECONDS: u64 = 7 * DAY_SECONDS;
const DEFAULT_HISTORY_SECONDS: u64 = 60 * 60;
/// A shard with few new records is compacted when the oldest of them has this age.
const COMPACTION_DELAY_SECONDS: u64 = DAY_SECONDS;

/// The settings that decide what a stream keeps, each in its one spelling.
type Values = BTreeMap<&'static str, String>;

pub(super) fn values(declared: &Declared) -> Values {
    let names = [
        POLICY,
        RETENTION_MS,
        RETENTION_BYTES,
        DELETION_MS,
        MIN_LAG_MS,
        MAX_LAG_MS,
    ];
    names
        .into_iter()
        .filter_map(|name| Some((name, parsed(declared, name)?)))
        .collect()
}

/// The fields of a stream's spec that say what it keeps. `None` is the field's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cleanup {
    /// Whether the latest record of each key stays for ever. Age and bytes then limit only the full history.
    pub is_compacted: bool,
    /// For how long all records are kept.
    pub age_seconds: Option<u64>,
    /// How many bytes each shard keeps.
    pub bytes: Option<u64>,
    /// For how long a compacted stream keeps a deletion after its append.
    pub deletion_seconds: Option<u64>,
}

impl Cleanup {
    /// For how many seconds all records are kept.
    pub fn effective_age(&self) -> u64 {
        self.age_seconds.unwrap_or(if self.is_compacted {
            DEFAULT_HISTORY_SECONDS
        } else {
            DEFAULT_AGE_SECONDS
        })
    }

    /// `may_compact` is false for a stream that exists and is not compacted, because that cannot change.
    pub(super) fn from_values(values: &Values, may_compact: bool) -> Result<Self, Refusal> {
        let age_seconds = seconds(values, RETENTION_MS).map(|age| age.max(MIN_AGE_SECONDS));
        let bytes = values
            .get(RETENTION_BYTES)
            .and_then(|bytes| bytes.parse::<u64>().ok());
        let bytes = bytes.map(|bytes| bytes.max(MIN_RETENTION_BYTES));
        let uncompacted = |age_seconds, bytes| Self {
            age_seconds,
            bytes,
            ..Self::default()
        };
        let limited_age = age_seconds.filter(|age| *age < MAX_AGE_SECONDS);
        match values.get(POLICY).map_or(DELETE, String::as_str) {
            DELETE => Ok(uncompacted(age_seconds, bytes)),
            // Users set an unlimited age so that keys never expire, which compaction ensures. An unlimited history would fill the disk.
            COMPACT => Self::compacted(values, limited_age, bytes),
            COMPACT_AND_DELETE if may_compact && age_seconds == Some(MAX_AGE_SECONDS) => {
                Self::compacted(values, None, None)
            }
            // The keys of a compacted stream never expire, so this one keeps all records for their age instead. Kafka counts
            // retention.bytes after compaction, so that limit would remove keys too early here.
            COMPACT_AND_DELETE => {
                let cleanup = uncompacted(age_seconds, None);
                check_max_lag(values, cleanup.effective_age())?;
                Ok(cleanup)
            }
            // With an empty policy, Kafka removes nothing.
            _ => Ok(uncompacted(Some(MAX_AGE_SECONDS), None)),
        }
    }

    /// A compacted stream whose full history has these limits, unless the lags of compaction ask for others.
    fn compacted(values: &Values, age_seconds: Option<u64>, bytes: Option<u64>) -> Result<Self, Refusal> {
        let mut cleanup = Self {
            is_compacted: true,
            age_seconds,
            bytes,
            deletion_seconds: None,
        };
        let min_lag = seconds(values, MIN_LAG_MS).unwrap_or(0);
        if min_lag > 0 {
            // A limit on the size would cut the history before that time.
            cleanup.bytes = None;
            // `maxBytes` would do the same to a history without an age of its own.
            cleanup.age_seconds = Some(min_lag.max(cleanup.effective_age()));
        }
        check_max_lag(values, COMPACTION_DELAY_SECONDS.max(min_lag))?;
        if let Some(max_lag) = seconds(values, MAX_LAG_MS)
            && max_lag < cleanup.effective_age()
        {
            cleanup.age_seconds = Some(max_lag);
        }
        // Kafka counts this time from the cleaning that removes the deleted value, and a stream's spec includes the history before it.
        let deletion_seconds = seconds(values, DELETION_MS).map(|seconds| seconds + cleanup.effective_age());
        cleanup.deletion_seconds = deletion_seconds.filter(|seconds| *seconds < MAX_AGE_SECONDS);
        Ok(cleanup)
    }
}

/// An age as the value of `retention.ms`.
pub(super) fn retention_ms(age_seconds: u64) -> String {
    if age_seconds >= MAX_AGE_SECONDS {
        return "-1".to_owned();
    }
    (age_seconds * 1000).to_string()
}

/// Users set `max.compaction.lag.ms` to have replaced values erased in time, so a value that the stream would miss is refused.
fn check_max_lag(values: &Values, least_seconds: u64) -> Result<(), Refusal> {
    if seconds(values, MAX_LAG_MS).is_none_or(|lag| lag >= least_seconds) {
        return Ok(());
    }
    Err(invalid(format!(
        "{MAX_LAG_MS} is refused below {}, because this topic may keep a replaced value for that long; raise it, or leave it out",
        least_seconds * 1000
    )))
}

/// A setting in milliseconds as seconds, rounded up. -1 and very long times are the longest retention.
fn seconds(values: &Values, name: &str) -> Option<u64> {
    let millis = values.get(name)?.parse::<u64>().unwrap_or(u64::MAX);
    Some(millis.div_ceil(1000).min(MAX_AGE_SECONDS))
}
