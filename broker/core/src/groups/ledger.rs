//! Which offsets of a group are unacknowledged.

pub(crate) mod changes;
pub(crate) mod runs;
pub(crate) mod schedule;
