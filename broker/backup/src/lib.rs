//! Backups of durable and quorum streams in an object store. `docs/internals/backup-format.md` has the format, and `README.md` the reasons.
//!
//! [`back_up`] reads the streams as a subscriber, and writes a manifest last. [`restore`] uploads each shard through the admin API.
//! The modules below `format` and `plan` are pure.

mod backup;
mod cluster;
mod error;
mod forget;
mod format;
mod job_lists;
#[cfg(test)]
mod model;
mod plan;
mod read;
mod restore;
mod store;

pub use backup::{BackedUp, BackupOptions, back_up, for_backups};
pub use cluster::Cluster;
pub use error::Error;
pub use forget::forget;
pub use plan::{
    choice::{BackupSelector, Choice, Refusal},
    existing::{Difference, EarlierRestore, RestoreEvidence},
    history::{Backups, History},
};
pub use read::{Verified, history, verify};
pub use restore::{RestoreOptions, Restored, difference, earlier_notes, is_restored, restore};
pub use store::{Location, Store};
