//! One log: its recovery, its commits, its retention and its readers. It requests work from the volume through queues.

pub(crate) mod listener;
pub(crate) mod reader;
pub(crate) mod recovery;
pub(crate) mod retention;
pub(crate) mod segments;
pub(crate) mod shard_log;

mod seek;
mod segment_age;
