//! The stall timeout of groups with the policy `block`. Such a group keeps its records while memory is full, and publishers of all
//! streams then wait. If it acknowledges too little meanwhile, it loses these records, and a member gets a gap.

use core::time::Duration;

/// How long a group may keep publishers waiting for memory.
#[derive(Clone, Copy, Debug)]
pub struct StallLimit {
    /// The time over which its throughput is measured.
    pub timeout: Duration,
    /// The plain bytes a second that it has to acknowledge.
    pub min_throughput: u64,
}

impl StallLimit {
    /// The bytes that a group has to acknowledge within the timeout.
    pub(super) fn min_bytes(self) -> u64 {
        let millis = u64::try_from(self.timeout.as_millis()).unwrap_or(u64::MAX);
        millis.saturating_mul(self.min_throughput) / 1000
    }
}

/// Measures one group's throughput while it blocks publishers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stall {
    since: Option<Duration>,
    /// The plain bytes of the batches that were acknowledged since then.
    acknowledged: u64,
}

impl Stall {
    pub(super) const fn count(&mut self, bytes: u64) {
        self.acknowledged = self.acknowledged.saturating_add(bytes);
    }

    /// Whether the timeout has expired. `limit` is `None` while the group blocks nobody.
    pub(super) fn has_expired(&mut self, limit: Option<StallLimit>, now: Duration) -> bool {
        let measured = limit.zip(self.since);
        if measured.is_some_and(|(limit, since)| now.saturating_sub(since) < limit.timeout) {
            return false;
        }
        let acknowledged = core::mem::take(&mut self.acknowledged);
        self.since = limit.map(|_| now);
        measured.is_some_and(|(limit, _)| acknowledged < limit.min_bytes())
    }
}
