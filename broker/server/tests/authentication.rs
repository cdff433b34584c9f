//! Tokens, rights and identity providers with a whole broker, whose clock the tests move.

mod admin_api;
mod audit_log;
mod groups;
mod mode_changes;
mod provider;
mod providers;
mod rights;
pub(crate) mod setup;
mod state;
mod tokens;
mod unauthenticated;
