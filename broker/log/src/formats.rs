//! The names and bytes of the stored files, and how to read them. Nothing here has a state that outlasts a read.

pub(crate) mod frame;
pub(crate) mod journal;
pub(crate) mod markers;
pub(crate) mod offset_epoch;
pub(crate) mod paths;
pub(crate) mod scanner;
pub(crate) mod segment_format;
pub(crate) mod segment_header;
