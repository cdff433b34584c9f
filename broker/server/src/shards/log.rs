//! The log behind a shard: it takes the shard's batches in their order, and says how far they are safe.

#[cfg(feature = "late-log")]
pub(crate) mod late;

use std::sync::Arc;

use felix_log::ShardLog;

/// Where the batches of a shard are made safe.
///
/// The shard hands batches over while it is locked, so a log takes them without waiting. One that answers later does so from a
/// thread of its own, to the shard as its [`LogListener`](felix_log::Owner).
#[derive(Clone, Debug)]
pub(crate) enum Log {
    /// That of a memory stream: a batch is safe as soon as it lies in the ring.
    Memory,
    /// That of a durable stream.
    Disk(Arc<ShardLog>),
    /// One for tests, which answers later.
    #[cfg(feature = "late-log")]
    Late(late::LateLog),
}

impl Log {
    /// The log that memory streams have unless they are told otherwise.
    pub(crate) fn usual() -> Self {
        #[cfg(feature = "late-log")]
        if std::env::var_os("LATE_LOG").is_some() {
            return Self::Late(late::LateLog::start());
        }
        Self::Memory
    }
}
