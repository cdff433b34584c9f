//! The format of a journal file.

pub(crate) mod header;
pub(crate) mod read;
