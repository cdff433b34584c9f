//! The format of a *shared file*, which holds the commits of all logs: a [header](super::journal::header), the commits with their
//! [entries](super::journal::entry), and once it is closed a footer.

pub(crate) mod footer;
pub(crate) mod name;
pub(crate) mod scan;
pub(crate) mod slice;
