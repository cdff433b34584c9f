//! Helpers for the Kubernetes API that know nothing of controllers: apply, errors, events, object names and client middleware.

pub(crate) mod api_error;
pub(crate) mod apply;
pub(crate) mod difference;
pub(crate) mod events;
pub(crate) mod jobs;
pub(crate) mod names;
pub(crate) mod nodes;
pub(crate) mod pods;
pub(crate) mod quota;
pub(crate) mod security_context;
pub(crate) mod signing_keys;
pub(crate) mod stores;
pub(crate) mod timeout;
pub(crate) mod write_gate;
