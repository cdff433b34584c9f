//! Tokens, rights and identity providers with a whole broker, whose clock the tests move.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod admin_api;
mod audit_log;
mod changes_of_type;
mod provider;
mod providers;
mod rights;
mod setup;
mod strangers;
mod tokens;
