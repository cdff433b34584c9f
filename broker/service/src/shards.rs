//! This broker's streams and shards: which there are, where they store their records, and the memory that they share.
//!
//! Clients hold a `shard::ShardHandle` for one term. It leads to the shard's `slot`, whose lock holds one `backend`.

mod backend;
pub(crate) mod catalogue;
pub(crate) mod dead_letter_queue;
pub(crate) mod discarded_jobs;
pub(crate) mod disk_reads;
pub(crate) mod jumps;
pub(crate) mod key_searches;
pub(crate) mod lookup;
mod mailbox;
pub(crate) mod memory_account;
pub(crate) mod memory_report;
pub(crate) mod rate_limiter;
pub(crate) mod readers_share;
pub(crate) mod replicas;
pub(crate) mod replies;
mod searched;
pub(crate) mod shard;
pub(crate) mod size_limit;
mod slot;
pub(crate) mod space_warning;
pub(crate) mod storage;
pub(crate) mod storage_report;
pub(crate) mod streams;
pub(crate) mod token_bucket;
pub(crate) mod unpacker;
pub(crate) mod upload;
