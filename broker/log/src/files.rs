//! The operations on the files of a volume, in an order that survives a crash. Nothing here knows an open log.

pub(crate) mod audit;
pub(crate) mod bad_blocks;
pub(crate) mod capacity;
pub(crate) mod disk;
pub(crate) mod formats;
pub(crate) mod index;
pub(crate) mod journal;
pub(crate) mod kept_space;
pub(crate) mod replay;
pub(crate) mod settling;
pub(crate) mod start;
pub(crate) mod state_file;
pub(crate) mod store;
pub(crate) mod trails;
