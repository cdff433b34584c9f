//! The decisions: which objects stand for a range of offsets, which backup a restore takes, and what may be deleted.

pub(crate) mod coverage;
pub(crate) mod full_copy;
pub(crate) mod history;
pub(crate) mod listing;
pub(crate) mod pruning;
