//! Compaction: a shard keeps the latest record of each key, and its log stays append-only.
//!
//! In a [`Round`], the leader writes a [`Snapshot`] into its own log: the latest record of each key below an offset, the *horizon*,
//! with the original offsets. The records are packed into *parts*, which are control batches. A last control batch lists the parts.
//! Once that is synced, retention may remove the log below the horizon, and a [`SnapshotCursor`] reads the parts in its place.

mod backlog;
mod cursor;
mod keys;
mod log_start_offsets;
mod marks;
mod round;
mod runs;
mod snapshot;
mod stored;
mod times;

pub use backlog::{Backlog, PublishCredit};
pub use cursor::{Plan, SnapshotCursor};
pub use log_start_offsets::LogStartOffsets;
pub use round::{PartialSnapshot, Round, RoundFailure, RoundSettings, UnfinishedSnapshot};
pub use runs::{cut_history, empty as empty_delivery, split_into_runs};
pub use snapshot::Snapshot;
pub(crate) use stored::Snapshots;
pub use stored::{PART_KEY, PART_OVERHEAD_BYTES};
