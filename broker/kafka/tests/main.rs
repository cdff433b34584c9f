//! The tests that compare the codec and the conversion of records with the crate kafka-protocol.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod messages_agree;
mod records_convert;
