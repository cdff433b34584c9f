//! Status conditions, which all three resources share, and how new ones are merged with the stored ones.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Reason, bounds};

/// Maximum length of a condition's message, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 2048;

/// One aspect of an object's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Name of the condition, for example Ready.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = 64))]
    pub kind: String,
    /// True, False or Unknown.
    pub status: ConditionStatus,
    /// metadata.generation of the spec that this condition describes.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_i64))]
    pub observed_generation: i64,
    /// When the status last changed.
    #[schemars(schema_with = "bounds::time")]
    pub last_transition_time: String,
    /// The reason in one word, for programs.
    #[schemars(length(min = 1, max = 64))]
    pub reason: String,
    /// The reason and the remedy, human-readable.
    #[schemars(length(max = 2048))]
    pub message: String,
}

impl Condition {
    /// Its reason, unless another version of the operator has written one that this one lacks.
    pub fn known_reason(&self) -> Option<Reason> {
        Reason::parse(&self.reason)
    }

    /// Whether it has this reason.
    pub fn has_reason(&self, reason: Reason) -> bool {
        self.known_reason() == Some(reason)
    }
}

/// Whether a condition holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ConditionStatus {
    /// It holds.
    True,
    /// It does not hold.
    False,
    /// It cannot be determined at present.
    Unknown,
}

impl ConditionStatus {
    /// True or False.
    pub fn from_bool(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

/// A condition as a reconcile determines it, without generation and transition time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The type of the condition.
    pub kind: &'static str,
    /// Whether it holds.
    pub status: ConditionStatus,
    /// Why, in one word.
    pub reason: Reason,
    /// Why, and what to do.
    pub message: String,
}

impl Finding {
    /// A finding with status True.
    pub fn yes(kind: &'static str, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            kind,
            status: ConditionStatus::True,
            reason,
            message: message.into(),
        }
    }

    /// A finding with status False.
    pub fn no(kind: &'static str, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            kind,
            status: ConditionStatus::False,
            reason,
            message: message.into(),
        }
    }

    /// A finding with status Unknown.
    pub fn unknown(kind: &'static str, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            kind,
            status: ConditionStatus::Unknown,
            reason,
            message: message.into(),
        }
    }
}

/// Turns findings into conditions. `lastTransitionTime` is taken from `before` unless `status` has changed.
///
/// `now` is an RFC 3339 time stamp. Conditions of `before` that have no finding are dropped.
pub fn merge(before: &[Condition], findings: &[Finding], generation: i64, now: &str) -> Vec<Condition> {
    findings
        .iter()
        .map(|finding| {
            let unchanged_since = before
                .iter()
                .find(|old| old.kind == finding.kind && old.status == finding.status)
                .map(|old| old.last_transition_time.clone());
            Condition {
                kind: finding.kind.to_owned(),
                status: finding.status,
                observed_generation: generation,
                last_transition_time: unchanged_since.unwrap_or_else(|| now.to_owned()),
                reason: finding.reason.to_string(),
                message: bounded(&finding.message),
            }
        })
        .collect()
}

fn bounded(message: &str) -> String {
    if message.len() <= MAX_MESSAGE_BYTES {
        return message.to_owned();
    }
    let end = message.floor_char_boundary(MAX_MESSAGE_BYTES - "...".len());
    format!("{}...", &message[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_transition_time_moves_only_with_the_status() {
        let first = merge(
            &[],
            &[Finding::no("Ready", Reason::Starting, "one")],
            1,
            "2026-01-01T00:00:00Z",
        );
        let same = merge(
            &first,
            &[Finding::no("Ready", Reason::ImagePull, "two")],
            2,
            "2026-01-02T00:00:00Z",
        );
        assert_eq!(same[0].last_transition_time, "2026-01-01T00:00:00Z");
        assert_eq!(
            (same[0].observed_generation, same[0].reason.as_str()),
            (2, "ImagePull")
        );
        let moved = merge(
            &same,
            &[Finding::yes("Ready", Reason::Serving, "")],
            2,
            "2026-01-03T00:00:00Z",
        );
        assert_eq!(moved[0].last_transition_time, "2026-01-03T00:00:00Z");
    }

    #[test]
    fn a_stored_reason_is_read_back_and_one_of_another_version_is_none() {
        let mut stored = merge(&[], &[Finding::no("Ready", Reason::NoPod, "")], 1, "").remove(0);
        assert!(stored.has_reason(Reason::NoPod) && !stored.has_reason(Reason::NoClaim));
        stored.reason = "UsersRefused".to_owned();
        assert_eq!(stored.known_reason(), None);
    }

    #[test]
    fn a_long_message_is_cut_at_a_character() {
        let cut = bounded(&"ü".repeat(MAX_MESSAGE_BYTES));
        assert!(cut.len() <= MAX_MESSAGE_BYTES && cut.ends_with("ü..."));
    }
}
