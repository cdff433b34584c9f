//! The operations on the files of a volume, in an order that survives a crash. Nothing here knows an open log.

pub(crate) mod audit;
pub(crate) mod disk;
pub(crate) mod journal_file;
pub(crate) mod kept_space;
pub(crate) mod replay;
pub(crate) mod state_file;
pub(crate) mod trails;
