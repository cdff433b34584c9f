//! The limits that keep streams and clients from harming each other, at one broker. They change while it runs.

mod connections;
mod flood;
pub(crate) mod group_names;
mod max_bytes;
mod pacing;
pub(crate) mod rate;
mod stored;
pub(crate) mod teams;
