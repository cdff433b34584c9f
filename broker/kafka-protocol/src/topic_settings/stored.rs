//! Reads the settings that the catalogue stores beside a stream's spec.
//!
//! The spec is the truth, because the admin API and restores change it without them. A setting keeps its given value for as long as that
//! leads to the spec, and otherwise takes the spec's value. The same rule describes a stream that stores few settings, or none.

use felix_wire::Compression;

use super::{
    Cleanup, Declared, MAX_AGE_SECONDS, TopicSettings,
    cleanup::{retention_ms, values},
    table::{
        COMPACT, COMPACT_AND_DELETE, COMPRESSION, DELETE, DELETION_MS, MAX_BYTES, MAX_LAG_MS, MESSAGE_BYTES,
        MIN_LAG_MS, POLICY, RETENTION_BYTES, RETENTION_MS, Setting, Treatment, parsed,
    },
};

/// The values of `compression.type`, in the order of their numbers in a batch.
const CODECS: [&str; 5] = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];

impl TopicSettings {
    /// The settings of a stream whose spec has this `cleanup` and `compression`.
    pub fn read(mut cleanup: Cleanup, compression: Option<Compression>, mut stored: Declared) -> Self {
        // A restore may bring anything.
        stored.retain(|name, value| Setting::find(name).is_some_and(|setting| setting.parse(value).is_ok()));
        if cleanup.is_compacted && has_min_lag(&stored) {
            // Release 0.5.0 has stored no age for a lag within the default history.
            cleanup.age_seconds = Some(cleanup.effective_age());
        }
        let mut topic = Self {
            cleanup,
            declared: stored,
        };
        topic.follow_history();
        if topic.expected().map(history) != Some(history(cleanup)) {
            // A policy or a lag overrules the limits that the spec has.
            for name in [POLICY, MIN_LAG_MS, MAX_LAG_MS] {
                topic.declared.remove(name);
            }
            topic.follow_history();
        }
        topic.follow_deletions();
        // A compacted stream is plain whatever was declared.
        if !cleanup.is_compacted
            && let Some(codec) = followed_codec(&topic.declared, compression)
        {
            topic.set(COMPRESSION, Some(codec));
        }
        topic
    }

    /// The `maxBytes` that the topic declares.
    pub fn max_bytes(&self) -> Option<u64> {
        parsed(&self.declared, MAX_BYTES)?.parse().ok()
    }

    /// Gives a declared `maxBytes` the value of the spec.
    pub fn follow_max_bytes(&mut self, actual: Option<u64>) {
        if self.max_bytes().is_some_and(|declared| Some(declared) != actual) {
            self.set(MAX_BYTES, actual);
        }
    }

    /// The settings that say more than the spec does, each in its one spelling. Release 0.5.0 has stored only these.
    pub(super) fn beyond_spec(&self) -> Declared {
        let policy = parsed(&self.declared, POLICY);
        let is_needed = |setting: &Setting, value: &str| match setting.name {
            POLICY => value != COMPACT && value != DELETE,
            DELETION_MS => !self.cleanup.is_compacted,
            // A limit that another setting overrules applies again when that setting changes.
            RETENTION_MS => matches!((policy.as_deref(), value), (Some(""), _) | (Some(COMPACT), "-1")),
            RETENTION_BYTES => self.cleanup.bytes.is_none() && !value.starts_with('-'),
            COMPRESSION => false,
            _ => matches!(setting.treatment, Treatment::Honoured | Treatment::Tuning),
        };
        let needed = self.declared.keys().filter_map(|name| {
            let value = parsed(&self.declared, name)?;
            is_needed(Setting::find(name)?, &value).then(|| (name.clone(), value))
        });
        needed.collect()
    }

    /// The cleanup to which the declared settings lead.
    fn expected(&self) -> Option<Cleanup> {
        Cleanup::from_values(&values(&self.declared), self.cleanup.is_compacted).ok()
    }

    fn follow_history(&mut self) {
        let actual = self.cleanup;
        if actual.is_compacted && !self.expected().is_some_and(|expected| expected.is_compacted) {
            if parsed(&self.declared, POLICY).as_deref() == Some(COMPACT_AND_DELETE) {
                // Any other age would say that keys expire.
                self.set(RETENTION_MS, Some(retention_ms(MAX_AGE_SECONDS)));
            } else {
                self.set(POLICY, Some(COMPACT));
            }
        }
        if self.expected().map(|expected| expected.age_seconds) != Some(actual.age_seconds) {
            self.set(RETENTION_MS, actual.age_seconds.map(retention_ms));
        }
        if self.expected().map(|expected| expected.bytes) != Some(actual.bytes) {
            self.set(RETENTION_BYTES, actual.bytes);
        }
    }

    fn follow_deletions(&mut self) {
        let actual = self.cleanup.deletion_seconds;
        if self.expected().map(|expected| expected.deletion_seconds) != Some(actual) {
            let history = self.cleanup.effective_age();
            self.set(
                DELETION_MS,
                actual.map(|seconds| seconds.saturating_sub(history) * 1000),
            );
        }
    }

    fn set(&mut self, name: &str, value: Option<impl ToString>) {
        match value {
            Some(value) => self.declared.insert(name.to_owned(), value.to_string()),
            None => self.declared.remove(name),
        };
    }
}

const fn history(cleanup: Cleanup) -> Cleanup {
    Cleanup {
        deletion_seconds: None,
        ..cleanup
    }
}

fn has_min_lag(declared: &Declared) -> bool {
    parsed(declared, MIN_LAG_MS).is_some_and(|lag| lag != "0")
}

/// The topic's `max.message.bytes`.
pub fn message_bytes(declared: &Declared) -> Option<usize> {
    declared.get(MESSAGE_BYTES)?.trim().parse().ok()
}

/// The number of the one codec in which the topic's consumers may get batches. `None` if they get the producer's.
pub fn only_codec(stored: &Declared, field: Option<Compression>) -> Option<u8> {
    let codec = followed_codec(stored, field).or_else(|| Some(stored.get(COMPRESSION)?.trim()))?;
    let number = CODECS
        .iter()
        .position(|known| known.eq_ignore_ascii_case(codec))?;
    number.try_into().ok()
}

/// The `compression.type` for the stream's `field`, if that contradicts the stored one.
fn followed_codec(stored: &Declared, field: Option<Compression>) -> Option<&'static str> {
    match (parsed(stored, COMPRESSION)?.as_str(), field) {
        ("uncompressed" | "zstd", Some(Compression::Lz4)) => Some("lz4"),
        ("uncompressed" | "lz4", Some(Compression::Zstd)) => Some("zstd"),
        ("uncompressed", None) | (_, Some(_)) => None,
        (_, None) => Some("uncompressed"),
    }
}
