//! A change of some settings of a group, which leaves the others as they are.

use crate::{GroupSpec, GroupStart};

/// `None` leaves a setting as it is, and `Some(None)` restores its default. See [`GroupSpec`] for the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupChanges {
    /// Where the group begins if it is new.
    pub start: Option<GroupStart>,
    /// It has to match a group that exists.
    pub ordered: Option<bool>,
    /// It needs a dead-letter stream.
    pub max_attempts: Option<Option<u32>>,
    /// The delay after a job's first failure.
    pub backoff_first_ms: Option<Option<u32>>,
    /// The longest delay.
    pub backoff_max_ms: Option<Option<u32>>,
    /// Removing it removes the limit of attempts too, which would otherwise drop jobs.
    pub dead_letters: Option<Option<String>>,
}

impl GroupChanges {
    /// The settings after the change. They may be invalid.
    pub fn applied_to(&self, present: &GroupSpec) -> GroupSpec {
        let dead_letters = self.dead_letters.as_ref().unwrap_or(&present.dead_letters);
        let kept_attempts = present.max_attempts.filter(|_| dead_letters.is_some());
        GroupSpec {
            start: self.start.unwrap_or(present.start),
            ordered: self.ordered.unwrap_or(present.ordered),
            max_attempts: self.max_attempts.unwrap_or(kept_attempts),
            backoff_first_ms: self.backoff_first_ms.unwrap_or(present.backoff_first_ms),
            backoff_max_ms: self.backoff_max_ms.unwrap_or(present.backoff_max_ms),
            dead_letters: dead_letters.clone(),
        }
    }

    /// Whether the group would treat its jobs differently afterwards. The start does not count, because the group has begun.
    pub fn would_change(&self, present: &GroupSpec) -> bool {
        let changed = GroupSpec {
            start: present.start,
            ..self.applied_to(present)
        };
        changed.settings(true) != present.settings(true)
    }

    /// The dead-letter stream that it names.
    pub fn named_stream(&self) -> Option<&str> {
        self.dead_letters.as_ref()?.as_deref()
    }
}
