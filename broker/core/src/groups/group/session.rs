//! What one member does in its group.

pub(crate) mod hosted;
pub(crate) mod losses;
pub(crate) mod poll;
pub(crate) mod settle;
