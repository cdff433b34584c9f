//! Durable streams of a broker process on an ext4 file system of its own, which loses power and fills up. Needs root, to mount it.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a failed expectation is how a test fails"
)]

mod admin;
mod crashes;
mod full;
mod image;
#[path = "../support/mod.rs"]
mod support;
