//! The stream spec for programs that embed a broker. They may write it as a literal with all fields, so no field is ever added.

use felix_catalogue::{OverloadPolicy, SlowSubscriberSpec, SpecError, StreamClass};
use serde::{Deserialize, Serialize};

/// The complete configuration of a stream. It gains fields with later versions, so end a literal with `..FullStreamSpec::default()`.
pub type FullStreamSpec = felix_catalogue::StreamSpec;

/// The basic configuration of a stream. The other fields of a [`FullStreamSpec`] have their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct StreamSpec {
    /// What an acknowledgement means; durable by default. Cannot change.
    pub class: StreamClass,
    /// Number of ordered logs. Cannot change.
    pub shards: u16,
    /// Bytes of recent batches kept in memory for each shard.
    pub ring_bytes: u64,
    /// What happens to publishers when the broker's memory budget is used up.
    pub overload: OverloadPolicy,
    /// The default for subscriptions that do not keep up.
    pub slow_subscriber: SlowSubscriberSpec,
}

impl Default for StreamSpec {
    fn default() -> Self {
        let full = FullStreamSpec::default();
        Self {
            class: full.class,
            shards: full.shards,
            ring_bytes: full.ring_bytes,
            overload: full.overload,
            slow_subscriber: full.slow_subscriber,
        }
    }
}

impl StreamSpec {
    /// The defaults with the class `memory`, whose records are lost when the broker stops.
    pub fn memory() -> Self {
        Self {
            class: StreamClass::Memory,
            ..Self::default()
        }
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// The first field that is out of bounds.
    pub fn check(&self) -> Result<(), SpecError> {
        self.full().check()
    }

    /// The first field that differs although it cannot change, if any.
    pub fn immutable_difference(&self, next: &Self) -> Option<&'static str> {
        self.full().immutable_difference(&next.full())
    }

    pub(super) fn full(&self) -> FullStreamSpec {
        FullStreamSpec {
            class: self.class,
            shards: self.shards,
            ring_bytes: self.ring_bytes,
            overload: self.overload,
            slow_subscriber: self.slow_subscriber.clone(),
            ..FullStreamSpec::default()
        }
    }
}
