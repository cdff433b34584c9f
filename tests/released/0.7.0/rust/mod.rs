//! What users did in Rust with version 0.7.0. It names each class and each start of a group, so that it depends on no default.

mod brokers;
mod groups;
mod keys;
mod records;
mod support;
