//! Decides when a round is due.

use core::time::Duration;

use super::snapshot::Snapshot;

/// A smaller backlog is not worth a round.
const MIN_BACKLOG_BYTES: u64 = 1 << 20;
/// Replaced and deleted values leave the snapshot within this time.
const MAX_DELAY: Duration = Duration::from_secs(24 * 3600);

/// The log of a shard from its horizon on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Its bytes, including those of the snapshot.
    pub log_bytes: u64,
    /// The age of its first batch, if it may have records.
    pub age: Option<Duration>,
}

impl Backlog {
    /// Its bytes without the snapshot.
    pub const fn bytes(&self, snapshot: &Snapshot) -> u64 {
        self.log_bytes.saturating_sub(snapshot.bytes)
    }

    /// Whether a round is due. Waiting for as many bytes as the snapshot has keeps both the writes and a late joiner's reads in
    /// proportion.
    pub fn needs_round(&self, snapshot: &Snapshot) -> bool {
        self.bytes(snapshot) > snapshot.bytes.max(MIN_BACKLOG_BYTES) || self.age >= Some(MAX_DELAY)
    }
}
