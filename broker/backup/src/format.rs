//! The names and bytes of what a store holds.

pub(crate) mod cut;
pub(crate) mod jobs;
pub(crate) mod manifest;
pub(crate) mod object;
pub(crate) mod origin;
