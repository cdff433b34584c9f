//! The names and bytes of what a store holds.

pub(crate) mod cut;
mod jobs;
pub(crate) mod manifest;
pub(crate) mod object;
pub(crate) mod origin;
