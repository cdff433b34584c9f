//! The kinds of delivery.

pub(crate) mod order;
pub(crate) mod requests;
pub(crate) mod shared;
