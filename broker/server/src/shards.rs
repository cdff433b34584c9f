//! The streams and their shards: which there are, what they hold, and the memory that they share.

mod backend;
pub(crate) mod catalogue;
pub(crate) mod disk_reads;
pub(crate) mod lookup;
mod mailbox;
pub(crate) mod memory_account;
pub(crate) mod rate_limiter;
pub(crate) mod replicas;
pub(crate) mod shard;
mod slot;
pub(crate) mod storage;
pub(crate) mod storage_report;
pub(crate) mod streams;
