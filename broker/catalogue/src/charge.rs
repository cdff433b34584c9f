//! What a stream is charged: the most that its spec lets it take of disk and memory, whatever it holds at present.

use std::ops::AddAssign;

use felix_fields::log_charge;
use serde::{Deserialize, Serialize};

use crate::{REPLICATION_FACTOR, StreamClass, StreamSpec};

/// The bytes of memory for one id in one table of ids.
pub const CHARGE_PER_ID: u64 = 64;

/// A budget, or what streams are charged against it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Resources {
    /// Bytes on the brokers' volumes, with every replica.
    pub disk_bytes: u64,
    /// Bytes in the rings of memory streams, and in windows of ids.
    pub memory_bytes: u64,
    /// Shards, whatever their number of replicas.
    pub shards: u64,
}

impl AddAssign for Resources {
    fn add_assign(&mut self, more: Self) {
        self.disk_bytes = self.disk_bytes.saturating_add(more.disk_bytes);
        self.memory_bytes = self.memory_bytes.saturating_add(more.memory_bytes);
        self.shards += more.shards;
    }
}

impl StreamSpec {
    /// The `maxBytes` of each shard, or else its `retention.bytes`.
    pub fn declared_bytes(&self) -> Option<u64> {
        self.max_bytes.or_else(|| self.retention?.bytes)
    }

    /// The bytes that each replica may take of its volume; 0 without a limit of bytes.
    pub fn replica_charge(&self) -> u64 {
        let log = self.declared_bytes().map_or(0, log_charge);
        // A full log shrinks only after a snapshot, which may be as large as the log.
        if self.compaction.is_some() && self.max_bytes.is_some() {
            return log.saturating_mul(2);
        }
        log
    }

    /// The number of logs of all its shards.
    pub(crate) fn replica_count(&self) -> u64 {
        let of_shard = match self.class {
            StreamClass::Memory => 0,
            StreamClass::Durable => 1,
            StreamClass::Quorum => REPLICATION_FACTOR as u64,
        };
        u64::from(self.shards) * of_shard
    }

    /// The memory that all brokers together need for each id of its `deduplicationWindow`.
    pub fn bytes_for_each_id(&self) -> u64 {
        let tables = match self.class {
            StreamClass::Memory | StreamClass::Durable => 1,
            // Each replica has a table, and the leader has a second one.
            StreamClass::Quorum => REPLICATION_FACTOR as u64 + 1,
        };
        u64::from(self.shards) * tables * CHARGE_PER_ID
    }

    /// What the stream takes of a budget. The ring of a stream with logs is only a cache, and is free.
    pub fn charge(&self) -> Resources {
        let shards = u64::from(self.shards);
        let ring = if self.class.has_logs() { 0 } else { self.ring_bytes };
        let ids = u64::from(self.deduplication_window.unwrap_or(0));
        Resources {
            disk_bytes: self.replica_charge().saturating_mul(self.replica_count()),
            memory_bytes: ring * shards + ids * self.bytes_for_each_id(),
            shards,
        }
    }

    /// Whether it is a team's stream whose logs nothing limits.
    pub(crate) fn needs_max_bytes(&self) -> bool {
        self.team.is_some()
            && self.class.has_logs()
            && self.max_bytes.is_none()
            && !self.is_limited_by_retention()
    }
}
