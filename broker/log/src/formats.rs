//! The names and bytes of the stored files, and how to read them.

pub(crate) mod control_runs;
pub(crate) mod damage;
pub(crate) mod end;
pub(crate) mod frame;
pub(crate) mod hard_state;
pub(crate) mod hints;
pub(crate) mod journal;
pub(crate) mod markers;
pub(crate) mod offset_epoch;
pub(crate) mod paths;
pub(crate) mod scanner;
pub(crate) mod segment_format;
pub(crate) mod segment_header;
pub(crate) mod shared;
