//! Subscriptions apart from their connection: cursors, consumer groups, named subscriptions and their committed offsets.

pub(crate) mod commit;
pub(crate) mod committed_offsets;
pub(crate) mod cursor;
pub(crate) mod disasters;
mod divergence;
pub(crate) mod filter;
pub(crate) mod group_admin;
pub(crate) mod groups;
pub(crate) mod job_list;
pub(crate) mod last_records;
pub(crate) mod latest_record;
pub(crate) mod log_cursor;
pub(crate) mod name_recovery;
pub(crate) mod named;
pub(crate) mod redrive;
pub(crate) mod restore_gaps;
