//! The decisions: what a run records, which objects stand for a range of offsets, which backup a restore takes, and what may be deleted.

pub(crate) mod choice;
pub(crate) mod commits;
pub(crate) mod coverage;
pub(crate) mod entry;
pub(crate) mod existing;
pub(crate) mod full_copy;
pub(crate) mod gaps;
pub(crate) mod growth;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod listing;
pub(crate) mod losses;
pub(crate) mod offsets;
pub(crate) mod origins;
pub(crate) mod point;
pub(crate) mod pruning;
pub(crate) mod transactions;
mod uncopied;
pub(crate) mod work;
pub(crate) mod writer;
