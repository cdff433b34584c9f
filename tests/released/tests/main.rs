//! Uses what was made for released versions with the current one.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod catalogues;
mod data_directories;
mod http;
mod programs;
mod settings;
mod support;
