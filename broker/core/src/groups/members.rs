//! The members of a group.

pub(crate) mod member;
pub(crate) mod unconfirmed_gap;
